"""Strategies of the user's own in a swarm: parameters and weights change while it trades, for every node."""

from __future__ import annotations

import asyncio
import io
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.swarm.parameters import parameters_command
from core.orders.accounting.verify import verify
from core.session.store import Session, SessionError
from tests.support.processes.books import check_books
from tests.support.processes.swarm import running_swarm
from tests.support.virtual.plugin import ALSO_REAL
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual, pytest.mark.timeout(300)]

LEANING = """\
import numpy as np
from tradetui import Market, Strategy, Targets, parameter


class Leaning(Strategy):
    share = parameter({share}, low=-1, high=1)

    def signals(self, market):
        return Targets(np.full(len(market), self.share), limit_prices=market.closes[:, -1] * (1 + self.share / 200))
"""


@ALSO_REAL
def test_an_operator_turns_the_strategies_of_a_trading_swarm(tmp_path: Path) -> None:
    files = [tmp_path / "long.py", tmp_path / "short.py"]
    for file, share in zip(files, (1.0, -1.0), strict=True):
        file.write_text(LEANING.format(share=share), encoding="utf-8")

    async def turn() -> Session:
        strategies = ",".join(map(str, files))
        given = "short.weight=0"
        async with running_swarm(
            tmp_path, strategy=strategies, strategy_parameters=given, account="margin", toggles="b,p"
        ) as swarm:

            def all_are(sign: int) -> bool:
                return all(row.quantity * sign > 0 for row in swarm.snapshot().positions)

            await until(lambda: all_are(1), 60, "every position is long")
            said = Console(file=io.StringIO(), width=200)
            with pytest.raises(SessionError, match=r"must be a number from -1 to 1"):
                await parameters_command(swarm.session, ["long.share=2"], said)
            await parameters_command(swarm.session, ["long.weight=0", "short.weight=2"], said)
            assert "committed: long.weight 0, short.weight 2" in said.file.getvalue()  # type: ignore[attr-defined]
            await until(lambda: all_are(-1), 60, "every position is short")
            captions = "long.weight 0, long.share 1, short.weight 2, short.share -1"
            await until(lambda: captions in swarm.snapshot().captions, 60, "the monitor shows it")
            swarm.kill("node-2")
            await swarm.cycles(20)
            await swarm.rest()
            return swarm.session

    session = asyncio.run(turn())
    check_books(session)
    assert verify(session).parameters == {"long.weight": 0.0, "short.weight": 2.0}
