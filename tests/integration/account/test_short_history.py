"""Sessions at an exchange that has only a handful of daily bars, as a testnet has after its reset."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.market.live.history_need import HistoryNeed
from core.orders.accounting.verify import verify
from core.orders.takeover.predecessors import have_left_stops
from core.session.registry.swarms import known_swarms
from core.session.settings import ConfigError
from core.strategy.trial.check import TrialResult
from tests.support.virtual.account import HISTORY_BARS, trial_results, virtual_account, write_prices

pytestmark = pytest.mark.virtual

PAST_BARS = 3
HOLD = """\
from tradetui import Strategy, Targets


class Hold(Strategy):
    history = 4

    def start(self, market):
        assert market.known.all()

    def signals(self, market):
        assert market.known.all()
        return Targets([1.0, 0.0], sizes=0.1, rebalance=False, stop_loss=0.05)
"""
SWAP = HOLD.replace("[1.0, 0.0]", "[0.0, 1.0]").replace("assert market.known.all()", "pass")
UNFIT = {
    "history": (SWAP.replace("history = 4", "history = 30"), TrialResult(needs=[HistoryNeed(30, False)]), "needs 29"),
    "patterns": (
        SWAP.replace("history = 4", 'needs = ("patterns",)'),
        TrialResult(needs=[HistoryNeed(0, True)]),
        "pattern matching",
    ),
    "import": ("import absent\n", TrialResult(refusals=("module 'absent' is not installed",)), "not installed"),
}
"""A strategy's code, the result of its trial, and a part of the refusal."""


def falls_at_the_third_close(bar: int) -> float:
    return 100 + bar % 2 if bar + HISTORY_BARS < PAST_BARS + 2 else 90


@pytest.mark.parametrize("case", UNFIT)
@pytest.mark.ci_cases("history")
def test_an_unfit_strategy_starts_only_to_keep_a_stop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, case: str
) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    code, result, refusal = UNFIT[case]
    hold = tmp_path / "hold.py"
    hold.write_text(HOLD, encoding="utf-8")
    unfit = tmp_path / "unfit.py"
    unfit.write_text(code, encoding="utf-8")
    prices = write_prices(tmp_path / "prices.csv", {"AAAUSDT": falls_at_the_third_close, "BBBUSDT": lambda bar: 50})
    arguments = ("--from", str(PAST_BARS), "--balance", "USDT=100000")
    trials = [result, TrialResult(needs=[HistoryNeed(4, False)]), result, result]

    async def trade() -> None:
        async with virtual_account(
            tmp_path, prices, *arguments, step="1d", market="binance:AAAUSDT,BBBUSDT", strategy=str(unfit)
        ) as account:
            with trial_results(trials):
                with pytest.raises(ConfigError, match=refusal):
                    await account.start()

                first = await account.start(strategy=str(hold))
                assert f"; {PAST_BARS} steps of history" in account.printed
                await account.trade_bars(first)
                bought = await account.balance("AAA")
                assert bought > 90, first.events()
                await account.stop(first)
                assert verify(first.session).findings == []

                assert have_left_stops(known_swarms(), ["AAA/USDT"])
                assert not have_left_stops(known_swarms(), ["BBBUSDT"])

                second = await account.start()
                assert "starting only because open positions need their stops" in account.printed
                assert refusal in account.printed
                await account.trade_bars(second)
                assert await account.balance("AAA") == bought
                await account.trade_bars(second)
                assert await account.balance("AAA") < 1
                assert await account.balance("BBB") == 0
                await account.stop(second)
                assert not have_left_stops(known_swarms(), ())

                with pytest.raises(ConfigError, match=refusal):
                    await account.start()

    asyncio.run(trade())
