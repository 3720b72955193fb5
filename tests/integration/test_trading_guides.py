"""The guides on strategies, backtests, going live and troubleshooting, run as they are written."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest

from core.exchanges.connectors.live_venue import needs_leave, why_kept_here
from core.session.settings import load_settings
from tests.support.tutorial import FILE, check, guide, run_all, shown, written

REHEARSAL = {
    "--cycles 5": r"the swarm uses 10,000\.00 .* [1-9]\d* of \d+ orders filled",
    "--cycles 4": r"resuming session .* 4 cycles of ",
    "tradetui kill": r'"kind": ?"halted"',
    "tradetui flatten": r"the positions are closed.*: stopped",
}
"""What the rehearsal at the local exchange prints, both here and on the page."""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


@pytest.mark.slow
def test_the_first_strategy_trades(tmp_path: Path) -> None:
    check(run_all(guide("strategy"), tmp_path), {"breakout.py": r"orders │ [1-9]"})


@pytest.mark.slow
def test_the_first_backtest_prints_what_the_page_shows(tmp_path: Path) -> None:
    page = guide("backtest").partition("\n## ")[0]
    ran = run_all(page, tmp_path)
    check(ran, {"tradetui backtest": r"final equity"})
    assert written(page, ran) == page, "python -m tests.support.tutorial backtest"


@pytest.mark.slow
@pytest.mark.full
def test_the_backtests_print_what_the_page_shows(tmp_path: Path) -> None:
    # tests/unit/core/commands/backtest/test_manual.py runs the last section.
    page = guide("backtest").partition("\n## Coming from another backtester\n")[0]
    ran = run_all(page, tmp_path)
    check(ran, {"--orders": r"Panel of ACME.* orders │ [1-9]", "--grid": r"of 3 combinations"})
    assert written(page, ran) == page, "python -m tests.support.tutorial backtest"
    assert "ACME" in (tmp_path / "orders.csv").read_text(encoding="utf-8")
    assert "ACME" in (tmp_path / "backtest.html").read_text(encoding="utf-8")


@pytest.mark.slow
def test_an_order_that_was_not_sent_names_its_setting(tmp_path: Path) -> None:
    check(run_all(guide("troubleshooting"), tmp_path), {"--lot-sizes": r"whole lots; see lot_sizes"})


@pytest.mark.swarm
@pytest.mark.timeout(300)
def test_the_rehearsal_trades_restarts_and_alerts(tmp_path: Path) -> None:
    page = guide("going-live").replace("9000", str(free_port()))
    unshown = {"--alert": r"accepted the test message", "tradetui verify": r"clean: "}
    check(run_all(page, tmp_path), REHEARSAL | unshown)


def test_the_page_shows_a_successful_rehearsal() -> None:
    check(shown(guide("going-live")), REHEARSAL)


@pytest.mark.parametrize(
    ("name", "needs_live_flag"),
    [("local.toml", False), ("paper.toml", False), ("demo.toml", True), ("real.toml", True)],
)
def test_the_settings_of_each_stage_are_valid(tmp_path: Path, name: str, needs_live_flag: bool) -> None:
    """Read the settings without contacting their addresses."""
    files = {match["name"]: match["content"] for match in FILE.finditer(guide("going-live"))}
    (tmp_path / name).write_text(files[name], encoding="utf-8")
    settings = load_settings(tmp_path / name)
    assert why_kept_here(settings) == ""
    assert needs_leave(settings) == needs_live_flag
