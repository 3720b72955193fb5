"""The monitor, `pnl` and the report agree on a session, also after its leader was killed."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.commands.launch.run import trading_lines
from core.model.records import SwarmSnapshot
from core.observe.ledger.profit import equity_curve
from core.observe.report.evidence import read_evidence
from core.session.store import Session
from tests.support.processes.swarm import running_swarm
from tests.support.virtual.plugin import real_case
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual, pytest.mark.timeout(300)]

CYCLES = 60
HOLD = """\
from tradetui import Strategy, Targets


class Hold(Strategy):
    def signals(self, market):
        return Targets([1.0] * len(market), sizes=0.4)
"""


@pytest.mark.parametrize("toggles", ["baseline", "optimised", real_case("optimised")])
@pytest.mark.ci_cases("optimised")
def test_everybody_shows_the_same_equity_drawdown_and_counts(tmp_path: Path, toggles: str) -> None:
    strategy, data = tmp_path / "hold.py", tmp_path / "bump.csv"
    strategy.write_text(HOLD, encoding="utf-8")
    # Trading starts at row 280. The price rises for 25 steps, falls for 25, and rises again.
    prices = [100 + row % 2 / 10 + max(0, 25 - abs(row - 305)) + max(0, row - 330) for row in range(400)]
    rows = "".join(f"{1_600_000_000 + 86_400 * row},{price},{price}\n" for row, price in enumerate(prices))
    data.write_text(f"time,AA,BB\n{rows}", encoding="utf-8")

    async def trade() -> tuple[Session, SwarmSnapshot]:
        flags = {"cycles": CYCLES, "pace": "30/s", "toggles": toggles, "checkpoint_interval_entries": 32}
        flags |= {"position_notional_max": 250_000}
        async with running_swarm(tmp_path, strategy=str(strategy), data=str(data), **flags) as swarm:

            def has_reached(step: int) -> bool:
                results = swarm.snapshot().results
                return results is not None and results.step >= step and not results.orders_open

            await until(lambda: has_reached(20) and swarm.snapshot().leader is not None, 60, "step 20")
            swarm.kill(f"node-{swarm.snapshot().leader}")
            await until(lambda: has_reached(CYCLES - 1) and swarm.last_cycle == CYCLES, 120, "the last step")
            return swarm.session, swarm.snapshot()

    session, shown = asyncio.run(trade())
    earned = equity_curve(session)
    assert shown.results is not None
    assert shown.results.is_drawdown_exact
    assert shown.equity == earned.equity[-1]
    assert shown.results.drawdown_fraction == pytest.approx(earned.drawdown.max(), rel=1e-9)
    assert shown.results.drawdown_fraction > 0.05
    capped = (
        f"{2 * CYCLES} cut (position limit): the position was capped at 95 % of its limit; see position_notional_max"
    )
    assert capped in trading_lines(shown)
    assert read_evidence(session).changes == shown.changes
    assert shown.cycles[-1].market_ns == (1_600_000_000 + 86_400 * (280 + CYCLES - 1)) * 10**9
