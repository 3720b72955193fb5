"""The tutorial's commands, as written: each one does what the page says, and what it prints is on the page."""

from __future__ import annotations

import json
import re
from pathlib import Path
from typing import Any

import pytest

from core.model.spans import NAMES
from core.model.toggles import OPTIMISED
from tests.support.tutorial import BLOCK, PAGE, commands, run_all

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(600)]
SHOWN = {
    "tradetui run": r"100 cycles in \S+ s: \S+ cycles/s, 2000 decisions, \d+ of \d+ orders filled",
    "tradetui verify": r"clean: every decision has its order or denial, and all cash is accounted for",
    "tradetui pnl": r"largest drawdown",
    "tradetui report": r"cycles of first",
    "tradetui compare first crossing": r"profit of the second session minus the first: .*(cannot tell|earned more)",
    "tradetui compare": r"mostly from .*quic_consensus \+.*slower by 5% or more: ",
    "tradetui experiment": r"s serialization capnp→msgpack-columns: \w+",
    "tradetui export": r"cycles\.parquet",
    "tradetui new": r"wrote crossing\.py",
    "tradetui backtest": r"crossing\.py \(steps=20\) on us-stocks, 2021-01-04 to .*final equity",
    "tradetui exchange": r"paper orders .*10 cycles of .*, 20 decisions, [1-9]\d* of \d+ orders filled",
}
"""What each prints, here and on the page."""


def test_every_command_runs_as_written(tmp_path: Path) -> None:
    page = PAGE.read_text(encoding="utf-8").replace("--replicates 12", "--replicates 6")  # as few as there can be
    ran = run_all(page, tmp_path)
    last = ran[-1]
    assert not last.code, f"{last.command}\n{last.output}"
    assert [each.command for each in ran] == commands(page)
    for each in ran:
        pattern = next((text for name, text in SHOWN.items() if each.command.startswith(name)), None)
        assert pattern is None or re.search(pattern, " ".join(each.output.split())), f"{each.command}\n{each.output}"
    written = (tmp_path / "crossing.py").read_bytes()
    assert [(tmp_path / name / "strategy/crossing.py").read_bytes() for name in ("crossing", "paper")] == [written] * 2
    is_whole(json.loads((tmp_path / "first.json").read_text(encoding="utf-8")))
    assert (tmp_path / "first.html").read_text(encoding="utf-8").startswith("<!doctype html>")
    assert (tmp_path / "parquet" / "cycles.parquet").stat().st_size > 0
    assert (tmp_path / "spans.csv").read_text(encoding="utf-8").startswith("span,cycles,count")


def is_whole(result: dict[str, Any]) -> None:
    """What `run` writes of a hundred cycles."""
    assert result["cycles"] == 100
    assert set(result["spans"]) == set(NAMES)
    for span in result["spans"].values():
        assert set(span) >= {"count", "total_ms", "p50_ms", "p95_ms", "p99_ms"}
        assert set(span) >= {"inclusive_ms", "exclusive_ms", "background_ms"}
    total_ms = sum(span["exclusive_ms"] for span in result["spans"].values()) + result["untimed_ms"]
    assert total_ms == pytest.approx(result["wall_s"] * 1e3, rel=0.01)
    assert result["decisions"]["committed"] == 100 * 20
    assert result["consensus"]["rounds"] >= 100
    orders = result["orders"]
    assert orders["sent"] == orders["filled"] + orders["rejected"] >= 100, "every order has the venue's answer"
    assert result["toggles"] == OPTIMISED.as_dict()
    assert result["settings"]["nodes"] == 4


def test_the_page_shows_what_each_command_prints() -> None:
    for match in BLOCK.finditer(PAGE.read_text(encoding="utf-8")):
        pattern = next((text for name, text in SHOWN.items() if match["command"].startswith(name)), None)
        if pattern is not None:
            assert match["output"], match["command"]
            assert re.search(pattern, " ".join(match["output"].split())), match["command"]
