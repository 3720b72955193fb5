"""A bot from release 0.7 keeps its limits on size, through every takeover, until its user lifts them."""

from __future__ import annotations

import asyncio
import io
import math
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.other_swarms import check_restart
from core.orders.takeover.cautious_limits import KEPT_NOTICE
from tests.support.sessions.stored import stored_account, unpack

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

WHOLE = """\
from tradetui import Strategy, Weights

class Whole(Strategy):
    def signals(self, market):
        return Weights([0.9], rebalance=True)
"""


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def test_a_resumed_session_is_told_how_to_lift_its_limits(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    session = unpack("0.7-stop", tmp_path)
    output = io.StringIO()
    check_restart(session, session.settings().model_copy(update={"venue_address": ""}), Console(file=output))
    assert KEPT_NOTICE in output.getvalue() + capsys.readouterr().err


@pytest.mark.events_max(50_000, "four takeovers, each of which asks the exchange for its orders")
def test_successors_keep_the_limits_until_they_are_lifted(tmp_path: Path) -> None:
    strategy = tmp_path / "whole.py"
    strategy.write_text(WHOLE, encoding="utf-8")

    async def trade() -> None:
        async with stored_account("0.7-stop", tmp_path) as (account, session):
            old_limit = 0.25 * session.settings().starting_cash
            await account.create(strategy=str(strategy))
            assert KEPT_NOTICE in account.printed

            async def share_of_old_limit(**flags: object) -> float:
                swarm = await account.start(strategy=str(strategy), **flags)
                await swarm.cycles(4)
                snapshot = swarm.snapshot()
                limit = snapshot.limits["position_notional_max"]
                assert limit == (math.inf if flags else pytest.approx(old_limit))
                await account.stop(swarm)
                return 100 * snapshot.positions[0].quantity / old_limit

            assert 0.9 < await share_of_old_limit() < 1
            assert KEPT_NOTICE in account.printed
            assert await share_of_old_limit(default_limits="none") > 3.5
            await account.create(strategy=str(strategy))
            assert KEPT_NOTICE not in account.printed

    asyncio.run(trade())
