"""Connects a subject of `tradetui bench` to the function that measures it."""

from __future__ import annotations

import argparse
import inspect
import pkgutil
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from rich.console import Console

from core.runtime.output_file import add_json_flag

Computed = Callable[[argparse.Namespace], object]


@dataclass(frozen=True, slots=True)
class Benchmark:
    """The handler of a subject: calls a benchmark (see `core.bench.harness`), and reports its rows."""

    function: str
    """The benchmark's path in `core.bench`. It is imported only when it runs, which keeps parsing fast."""
    computed: dict[str, Computed] = field(default_factory=dict)
    """Parameters that are computed from the command's arguments. Every other one gets the argument of its name."""

    def bind(self, arguments: argparse.Namespace) -> tuple[Callable[..., Any], dict[str, object]]:
        """Return the benchmark, and the values of its parameters other than the first."""
        function = pkgutil.resolve_name(f"core.bench.{self.function}")
        values = vars(arguments) | {name: compute(arguments) for name, compute in self.computed.items()}
        return function, {name: values[name] for name in list(inspect.signature(function).parameters)[1:]}

    def __call__(self, arguments: argparse.Namespace, console: Console) -> int:
        from core.bench.harness import Run

        run = Run(console)
        function, values = self.bind(arguments)
        run.execute(function(run, **values), arguments.json)
        return 0


def measured_by(subject: argparse.ArgumentParser, function: str, **computed: Computed) -> None:
    """Add `--json` to `subject`, and make it run the `Benchmark` of `function`."""
    add_json_flag(subject)
    subject.set_defaults(run=Benchmark(function, computed))
