"""The harness: sides take turns, and a run reports what it has measured."""

from __future__ import annotations

import asyncio
import json
from functools import partial
from pathlib import Path

import pytest
from rich.console import Console

from core.lab.bench.harness import Rows, Run, alternate, timed
from core.lab.bench.rows import Row
from tui.cli.commands import build_parser

QUIET = Console(quiet=True)


@pytest.mark.parametrize(("warm_up", "order"), [(True, "ab" + "abbaab"), (False, "abbaab")])
def test_sides_take_turns_to_go_first(warm_up: bool, order: str) -> None:
    calls: list[str] = []
    clock = partial(next, iter(range(100)))
    sides = {name: timed(partial(calls.append, name), per=1e6, clock=clock) for name in "ab"}
    assert asyncio.run(alternate(sides, 3, warm_up=warm_up)) == {"a": [1.0] * 3, "b": [1.0] * 3}
    assert "".join(calls) == order


def test_the_rows_before_a_failure_are_written(tmp_path: Path) -> None:
    async def benchmark() -> Rows:
        yield [Row("x", "us", 1.0)]
        raise OSError("the second case failed")

    path, run = tmp_path / "bench.json", Run(QUIET, settings={"rounds": 7})
    with pytest.raises(OSError, match="second case"):
        run.execute(benchmark(), path)
    document = json.loads(path.read_text(encoding="utf-8"))
    assert set(document) == {"machine", "settings", "rows"}
    assert document["settings"]["rounds"] == 7
    assert document["settings"]["run"] == run.identity != Run(QUIET).identity
    assert set(document["rows"][0]) == {"name", "unit", "ours", "against", "theirs", "ratio", "ratio_lo", "ratio_hi"}
    assert document["rows"][0]["against"] is None


@pytest.mark.parametrize("subject", ["backtest", "calls", "consensus", "latency", "toggles"])
def test_a_subject_has_every_argument_of_its_benchmark(subject: str) -> None:
    arguments = build_parser().parse_args(["bench", *subject.split()])
    function, values = arguments.run.bind(arguments)
    assert hasattr(function(Run(QUIET), **values), "__anext__")
