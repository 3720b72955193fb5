"""The division of a whole run into parts."""

from __future__ import annotations

import pytest

from core.observe.program.messages import OutsideRow, Run
from core.observe.program.whole_run import run_parts
from core.timing.probe.agent.outside import Activity

MS = 1_000_000


def times(*runs: Run) -> dict[str, float]:
    return {part.name: part.ms for part in run_parts(runs)}


def test_samples_divide_the_measured_time_between_cycles_in_every_process():
    rows = (
        OutsideRow(Activity.HANDLER, "bot:on_fill", "bot:book", 500, 0, 500),
        OutsideRow(Activity.HANDLER, "bot:on_fill", "bot:on_fill", 100, 0, 100),
        OutsideRow(Activity.HANDLER, "bot:log", "bot:log", 2, 0, 2),
        OutsideRow(Activity.IDLE, "", "", 390, 0, 0),
    )
    run = Run(1_000 * MS, 300 * MS, 200 * MS, rows, 1_000)
    expected = {"bot:on_fill": 600, "start-up": 600, "cycles": 400, "idle": 390, "other": 10}
    assert times(run, run) == pytest.approx(expected)
    assert [part.remark for part in run_parts([run]) if part.function] == ["in book"]


def test_time_that_no_sample_has_seen_is_not_called_idle():
    assert times(Run(10 * MS, MS, 2 * MS, (), 0)) == {"cycles": 2, "start-up": 1, "other": 7}


def test_the_parts_never_exceed_the_run():
    assert times(Run(10 * MS, 4 * MS, 20 * MS, (), 0)) == {"cycles": 6, "start-up": 4}
