"""Connects a subcommand of `tradetui bench` to its benchmark function."""

from __future__ import annotations

import argparse
import inspect
import pkgutil
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from rich.console import Console

from core.session.process.interrupts import ended_by_interrupt
from core.session.process.output_file import add_json_flag

Computed = Callable[[argparse.Namespace], object]


@dataclass(frozen=True, slots=True)
class Benchmark:
    """The handler of a `tradetui bench` subcommand: calls a benchmark (`core.lab.bench.harness`) and reports its
    rows."""

    function: str
    """The benchmark, as `module:function`. It is imported only when it runs, which keeps parsing fast."""
    computed: dict[str, Computed] = field(default_factory=dict)
    """Functions that compute some of the benchmark's parameters. Other parameters get the argument of the same name."""

    def bind(self, arguments: argparse.Namespace) -> tuple[Callable[..., Any], dict[str, object]]:
        """Return the benchmark function, and its keyword arguments: all parameters except the first, the `Run`."""
        with ended_by_interrupt():
            function = pkgutil.resolve_name(self.function)
        values = vars(arguments) | {name: compute(arguments) for name, compute in self.computed.items()}
        return function, {name: values[name] for name in list(inspect.signature(function).parameters)[1:]}

    def __call__(self, arguments: argparse.Namespace, console: Console) -> int:
        with ended_by_interrupt():
            from core.lab.bench.harness import Run

        run = Run(console)
        function, values = self.bind(arguments)
        run.execute(function(run, **values), arguments.json)
        return 0


def measured_by(subject: argparse.ArgumentParser, function: str, **computed: Computed) -> None:
    """Add `--json` to the subcommand `subject`, and make the subcommand run the benchmark named `function`."""
    add_json_flag(subject)
    subject.set_defaults(run=Benchmark(function, computed))
