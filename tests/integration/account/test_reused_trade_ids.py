"""An exchange that has been reset numbers its trades from the start again."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.model.state.signed_changes import TradingState
from core.orders.accounting.verify import verify
from tests.support.agreement.rig import HEALTHY_BARS, steady, trading

pytestmark = pytest.mark.virtual

HOLD = "Targets(ones, sizes=0.1, rebalance=False, stop_loss=0.05)"


def test_a_sale_that_cannot_be_booked_is_not_repeated(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    closes = {"AAA": lambda bar: steady(bar) if bar < HEALTHY_BARS else 94}
    own_coins = ("--balance", "AAA=500")

    async def main() -> None:
        async with trading(tmp_path, monkeypatch, closes, HOLD, exchange=own_coins) as rig:
            exchange = rig.account.venue.exchange
            used_id = exchange._next_trade_id - 1
            monkeypatch.setattr(exchange, "_number", lambda *_: used_id)
            await rig.close_bar()
            await asyncio.sleep(4)
            assert [order.side for order in rig.all_orders()] == [1, -1], rig.summary()
            snapshot = rig.swarm.snapshot()
            assert snapshot.trading == TradingState.HALTED
            assert "a fill of AAAUSDT is not booked" in snapshot.trading_reason

            await rig.account.stop(rig.swarm)
            (finding,) = verify(rig.swarm.session).findings
            assert (finding.rule, "is not booked" in finding.text) == ("fills", True)
            # The stop has fired, so a session that took over the position would sell it at once.
            rig.follow(await rig.account.start())
            await rig.swarm.client.change_trading(TradingState.ACTIVE, "")
            await rig.trade_bars()
            assert await rig.held() == 500

    asyncio.run(main())
