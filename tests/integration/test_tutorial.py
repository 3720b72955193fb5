"""Follows the tutorial and the guides on measuring and profiling: their keys and commands do what the pages say."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import chdir, contextmanager
from pathlib import Path
from typing import Any

import pytest

from core.model.spans import NAMES
from core.model.toggles import OPTIMISED
from tests.support.tui.installed import CYCLES_SHOWN
from tests.support.tui.terminal import Terminal
from tests.support.tutorial import check, environment_in, guide, run_all, shown

pytestmark = pytest.mark.timeout(900)
TIMEOUT_S = 400
KITTY_ESCAPE = b"\x1b[27u"
"""The escape key, in a form that cannot combine with the next key."""
MEASURING = {
    "--session first": r"100 cycles in \S+ s: \S+ cycles/s, 2000 decisions, \d+ of \d+ orders filled",
}
"""The output of the commands in measuring.md, both on the page and when they run."""
COMPARISON = r"largest changes are .*voting \+.*mean cycle time: second is [\d.]+× slower"
PAUSE_CYCLES = 20
"""These cycles replace the reader's pause between two keys."""
PROFILE = {"--try": r"bot:largest_fall → quick:largest_fall no difference in \d+ calls faster: "}
END_EARLY = "`a` ends it early"
"""On a busy machine, an experiment that ends by itself takes many minutes."""
TUTORIAL_STEPS = (
    ("| `b` |", r"Last key: b.*rounds +2\d → \d "),
    ("| `s` |", r"Last key: s"),
    ("| `m` |", r"Last key: m.*Consensus: Raft"),
    ("Press `a`", r"what to compare\?"),
    ("then `c`, then `enter`", r"[Ee]xperiment: async confirm off → on.*makes cycles \S+ faster"),
    (END_EARLY, r"Last experiment: async confirm off → on.*makes cycles \S+ faster"),
    ("press `1`", r"^(?=.*Last result: c).*async confirm +○── off"),
    ("Press `i`", r"Inject a condition"),
    ("and then `5`", r"Runs with.*slow exchange"),
    ("press `p`", r"Last key: p"),
    ("Press `T`", r"Tuning, up to"),
    ("as `space`", r"The swarm now runs with"),
    ("Press `1`, `i`", r"Inject a condition"),
    ("and `0`", r"Runs with(?!.*slow exchange)"),
    ("Press `e`", r"\[5 profile\]"),
    ("Press `q`", r"keep trading"),
    ("and then `s`", r""),
)
"""The tutorial's instructions in order, each with what the screen shows once its keys have been pressed."""


@contextmanager
def monitor_of(command: str, page: str, folder: Path) -> Iterator[Terminal]:
    """Run one of the page's commands in a terminal until it shows cycles, and stop its session afterwards."""
    assert command in page.splitlines()
    environment = environment_in(folder)
    variables = {name: environment[name] for name in ("PATH", "TRADETUI_HOME")}
    try:
        with chdir(folder), Terminal(command.split(), env=variables) as terminal:
            expect(terminal, CYCLES_SHOWN)
            yield terminal
    finally:
        for session in folder.glob("home/sessions/*"):
            subprocess.run(["tradetui", "stop", session], env=environment, capture_output=True, timeout=TIMEOUT_S)


def expect(terminal: Terminal, pattern: str) -> None:
    waited_s = terminal.pump(TIMEOUT_S, lambda text: bool(re.search(pattern, text, re.DOTALL)))
    assert waited_s is not None, f"the screen never showed {pattern!r}:\n{terminal.text()}"


def cycles_on(screen: str) -> int:
    found = re.search(r"([\d,]+) cycles so far", screen)
    return int(found[1].replace(",", "")) if found else 0


def pause(terminal: Terminal) -> None:
    expect(terminal, CYCLES_SHOWN)
    wanted = cycles_on(terminal.text()) + PAUSE_CYCLES
    assert terminal.pump(TIMEOUT_S, lambda screen: cycles_on(screen) >= wanted) is not None, terminal.text()


def follow(instruction: str, terminal: Terminal) -> None:
    for key in re.findall(r"`(\w+)`", instruction):
        terminal.send({"enter": "\r", "space": " "}.get(key, key).encode())
    if instruction == END_EARLY:
        # If the experiment has just ended by itself, the key has opened the dialog for a new one.
        terminal.send(KITTY_ESCAPE)


def test_the_tutorial_gives_the_tested_keys_in_order() -> None:
    remaining = " ".join(guide("tutorial").split())
    for instruction, _ in TUTORIAL_STEPS:
        _, found, remaining = remaining.partition(instruction)
        assert found, instruction


@pytest.mark.swarm
def test_the_tutorial_leads_to_a_profile_that_pyinstrument_opens(tmp_path: Path) -> None:
    page = guide("tutorial")
    with monitor_of("tradetui", page, tmp_path) as terminal:
        pause(terminal)
        for instruction, pattern in TUTORIAL_STEPS:
            follow(instruction, terminal)
            expect(terminal, pattern)
            if pattern.startswith(("Last key", "Runs with")):
                pause(terminal)
        assert terminal.wait(TIMEOUT_S) == 0, terminal.text()
    check(run_all(page, tmp_path), {"pyinstrument --load": r"Samples: +\d+.*cycle .*orders .*gateway "})
    assert list(tmp_path.glob("profiles/*/profile.html"))
    assert list(tmp_path.glob("profiles/*/report.html"))


@pytest.mark.slow
@pytest.mark.full
def test_the_guides_bot_is_profiled_and_its_faster_function_is_confirmed(tmp_path: Path) -> None:
    page = guide("profile")
    check(run_all(page, tmp_path), PROFILE)
    with monitor_of("tradetui profile -- python bot.py", page, tmp_path) as terminal:
        expect(terminal, "largest_fall")


@pytest.mark.swarm
def test_every_command_runs_as_written(tmp_path: Path) -> None:
    page = guide("measuring").replace("cycles = 60", "cycles = 10")  # the shortest sweep
    described = {
        "tradetui experiment": r"b batching off→on: \S+ faster.*time to the fill",
        "tradetui compare": COMPARISON,
        "tradetui sweep": r"8 runs of 10 cycles.*b=on.*nodes=7",
    }
    check(run_all(page, tmp_path), MEASURING | described)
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
    check(shown(guide("measuring")), MEASURING)
    assert re.search(COMPARISON, guide("measuring"), re.DOTALL)
    check(shown(guide("profile")), PROFILE)
