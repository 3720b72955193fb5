"""The daily loss limit lasts, and transfers are no part of the loss, judged by the exchange's record."""

import asyncio
import re
from decimal import Decimal

import pytest
from rich.console import Console

from core.commands.swarm.limits import set_limits
from core.exchanges.connectors.connector import HISTORY_LAG_MS_MAX
from core.model.state.signed_changes import TradingState
from core.observe.client.trading_verdict import Activity, trading_verdict
from core.observe.ledger.chain import read_ledger
from core.orders.accounting.verify import verify
from core.orders.gateway.journal import set_aside
from core.orders.gateway.transfer_prices import TransferPrices
from core.session.genesis import session_genesis
from core.session.store.takeover import read_opening
from tests.support.agreement.rig import CASH, LONG_ABOVE_98, STOP_AT_CLOSE, steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

BUYS_MORE = "Targets(ones, sizes=0.02 * 2**market.step)"
SWAPS_AT_BAR_2 = "Targets(np.array([market.step < 2, market.step >= 2]) * 1.0, sizes=0.1, rebalance=False)"
HOLDS_ONLY_AAA = "Targets(np.array([1.0, 0.0]), sizes=0.02 * 2**market.step)"
FIRST_COMMISSIONS = 2 * 0.02 * CASH * 0.001
"""What `BUYS_MORE` pays for two symbols after bar 0."""
FLAGS = {"reconcile_interval_s": 1, "daily_loss_fraction_max": 0.001}
BOOKS_DEPOSITS = {**FLAGS, "existing_holdings": "trade"}
TWO_STEADY = {"AAA": steady, "BBB": steady}
COINS_AND_CASH = ("withdraw AAA 90", "deposit AAA 300", "withdraw USDT 80000")


def loss_taken_over(rig) -> float:
    return float(re.findall(r"which is (\S+) at this session's size", rig.account.printed)[-1].replace(",", ""))


async def booked_loss(rig) -> float:
    """Wait until a successor has booked the trades by hand, and return the day's loss as its first node measures it."""
    await await_booking(rig)
    node = rig.nodes[0]
    opening = read_opening(rig.swarm.session)
    state = node._state
    transferred = (
        state.portfolio.starting_cash
        - session_genesis(rig.swarm.session, node._settings, state.spec).portfolio.starting_cash
    )
    return (opening.day_equity_quanta + transferred - state.portfolio.equity(state.marks)) * state.spec.quantum


async def transfer(rig, command: str) -> None:
    equity = rig.swarm.snapshot().equity
    rig.account.venue.control.inject(command)
    await until(lambda: abs(rig.swarm.snapshot().equity - equity) > 5_000, 30, rig.summary)


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.full)])
@pytest.mark.full
def test_a_withdrawal_blocks_no_purchase(tmp_path, monkeypatch, restarts):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, BUYS_MORE, **FLAGS) as rig:
            held = await rig.held()
            # Just after a connection, missing cash may be a loss that the history does not show yet.
            await asyncio.sleep(HISTORY_LAG_MS_MAX / 1e3)
            await transfer(rig, "withdraw USDT 10000")
            if restarts:
                await rig.account.crash(rig.swarm)
                rig.swarm = await rig.account.resume(rig.swarm.session)
            await rig.trade_bars()
            assert await rig.held() > held

    asyncio.run(trade())


@pytest.mark.parametrize("step", ["1d", pytest.param("1h", marks=pytest.mark.full)])
def test_a_deposit_hides_no_loss(tmp_path, monkeypatch, step):
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else 95}

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, BUYS_MORE, step=step, **FLAGS) as rig:
            held = await rig.held()
            await transfer(rig, "deposit USDT 200000")
            await rig.trade_bars()
            assert await rig.held() == held
            await until(lambda: "daily loss" in [each.reason for each in rig.swarm.snapshot().changes], 5, "the veto")

    asyncio.run(trade())


@pytest.mark.full
def test_a_deposit_after_a_loss_allows_no_purchase(tmp_path, monkeypatch):
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else 95}

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, BUYS_MORE, **FLAGS) as rig:
            held = await rig.held()
            await rig.trade_bars()
            await transfer(rig, "deposit USDT 200000")
            await rig.trade_bars()
            assert await rig.held() == held

    asyncio.run(trade())


@pytest.mark.parametrize(
    "command",
    ["deposit USDT 200000", *(pytest.param(each, marks=pytest.mark.full) for each in COINS_AND_CASH)],
)
def test_a_takeover_keeps_the_lost_fraction_after_a_transfer(tmp_path, monkeypatch, command):
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else 96}

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, STOP_AT_CLOSE, **BOOKS_DEPOSITS) as rig:
            await rig.trade_bars()
            await until(lambda: rig.swarm.snapshot().equity < CASH - 300, 5, "the loss")
            kept = rig.swarm.snapshot().equity / CASH
            await transfer(rig, command)
            equity = rig.swarm.snapshot().equity
            await rig.account.stop(rig.swarm)
            rig.swarm = await rig.account.start()
            assert loss_taken_over(rig) == pytest.approx(equity / kept - equity, rel=0.001)

    asyncio.run(trade())


async def sell_in_a_dip(rig) -> None:
    """Sell all AAA by hand at 86."""
    sold = await rig.account.balance("AAA")
    rig.account.venue.control.inject("price AAAUSDT 86")
    await rig.account.trade_by_hand("AAAUSDT", -sold)
    rig.account.venue.control.inject("price AAAUSDT 100")


async def await_booking(rig) -> None:
    cash = await rig.held("USDT")
    await until(lambda: rig.swarm.snapshot().cash == pytest.approx(cash), 30, rig.summary)


async def lose_on_a_round_trip(rig, asset: str) -> float:
    """Buy 40 coins by hand at 115, sell them at 100, and return the loss."""
    cash = await rig.held("USDT")
    for price, amount in ((115, 40), (100, -40)):
        rig.account.venue.control.inject(f"price {asset}USDT {price}")
        await rig.account.trade_by_hand(f"{asset}USDT", amount)
    return cash - await rig.held("USDT")


@pytest.mark.ci_cases("0.25-30")
@pytest.mark.parametrize(("limit", "interval_s"), [(0.25, 30), (0.25, 0), (0.001, 30)])
def test_only_exits_are_sent_until_a_trade_by_hand_is_booked(tmp_path, monkeypatch, limit, interval_s):
    flags = {"daily_loss_fraction_max": limit, "reconcile_interval_s": interval_s}

    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, SWAPS_AT_BAR_2, **flags) as rig:
            await lose_on_a_round_trip(rig, "AAA")
            await rig.bars(1, wait_s=0.2)
            assert (await rig.held("AAA"), await rig.held("BBB")) == (0, 0)
            await await_booking(rig)
            assert "gateway: trade by hand" in [each.reason for each in rig.swarm.snapshot().changes]
            await rig.trade_bars(2)
            assert (await rig.held("BBB") > 0) == (limit == 0.25), rig.summary()

    asyncio.run(trade())


@pytest.mark.parametrize(("step", "crashes"), [("1d", False), pytest.param("1h", True, marks=pytest.mark.full)])
def test_a_sale_by_hand_within_a_bar_keeps_its_loss(tmp_path, monkeypatch, step, crashes):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, BUYS_MORE, step=step, **FLAGS) as rig:
            held = await rig.held("BBB")
            await sell_in_a_dip(rig)
            if crashes:
                await until(lambda: any("foreign trade" in each for each in rig.swarm.events()), 5, rig.summary)
                await rig.account.crash(rig.swarm)
                rig.follow(await rig.account.resume(rig.swarm.session))
            await await_booking(rig)
            await rig.trade_bars()
            assert await rig.held("BBB") == held
            await until(lambda: "daily loss" in [each.reason for each in rig.swarm.snapshot().changes], 5, "the veto")
            assert rig.swarm.snapshot().results.drawdown > 400

    asyncio.run(trade())


@pytest.mark.parametrize("step", ["1d", pytest.param("1h", marks=pytest.mark.full)])
@pytest.mark.parametrize("is_booked", [False, pytest.param(True, marks=pytest.mark.full)])
def test_the_loss_of_a_sale_by_hand_is_taken_over(tmp_path, monkeypatch, is_booked, step):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, BUYS_MORE, step=step, **FLAGS) as rig:
            await sell_in_a_dip(rig)
            if is_booked:
                await await_booking(rig)
            await rig.account.stop(rig.swarm)
            rig.follow(await rig.account.start())
            equity = await rig.held("USDT") + await rig.held("BBB") * steady(1)
            opening = CASH - FIRST_COMMISSIONS if step == "1d" else CASH
            assert await booked_loss(rig) == pytest.approx(opening - equity, abs=1)

    asyncio.run(trade())


@pytest.mark.parametrize(
    ("step", "crashes"),
    [("1h", False), *(pytest.param(*each, marks=pytest.mark.full) for each in (("1h", True), ("1d", False)))],
)
def test_a_round_trip_by_hand_within_a_session_is_a_loss(tmp_path, monkeypatch, step, crashes):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, BUYS_MORE, step=step, **FLAGS) as rig:
            rig.begin_fault()
            cash = await rig.held("USDT")
            sold = await rig.account.balance("AAA")
            await sell_in_a_dip(rig)
            await rig.account.trade_by_hand("AAAUSDT", sold)
            lost = cash - await rig.held("USDT")
            if crashes:
                await until(lambda: any("foreign trade" in each for each in rig.swarm.events()), 5, rig.summary)
                await rig.account.crash(rig.swarm)
                rig.follow(await rig.account.resume(rig.swarm.session))
            await await_booking(rig)
            await rig.trade_bars()
            assert len(rig.orders()) == 2, "the swarm has added an order to the two by hand"
            await until(lambda: "daily loss" in [each.reason for each in rig.swarm.snapshot().changes], 5, "the veto")
            assert rig.swarm.snapshot().results.drawdown == pytest.approx(lost, rel=0.02)
            assert not any(node._state.shortfalls.drained for node in rig.nodes.values())
            if step == "1d":  # The day has ended, so there is no loss to take over.
                return

            session = rig.swarm.session
            await rig.account.stop(rig.swarm)
            ledger = read_ledger(session)
            assert ledger.transfers == []
            assert ledger.statistics.curve.max_drawdown_amount == pytest.approx(lost, rel=0.02)
            assert verify(session).findings == []

            rig.account.venue.control.inject("withdraw USDT 1")  # No trade by hand may be booked again with it.
            rig.follow(await rig.account.start())
            assert await booked_loss(rig) == pytest.approx(lost, rel=0.02)

    asyncio.run(trade())


@pytest.mark.parametrize("bought_back", [Decimal(1), pytest.param(Decimal("0.5"), marks=pytest.mark.full)])
@pytest.mark.full
def test_a_round_trip_by_hand_between_sessions_blocks_purchases(tmp_path, monkeypatch, bought_back):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, BUYS_MORE, **FLAGS) as rig:
            await rig.account.stop(rig.swarm)
            held = await rig.held("BBB")
            sold = await rig.account.balance("AAA")
            await sell_in_a_dip(rig)
            await rig.account.trade_by_hand("AAAUSDT", Decimal(int(sold * bought_back)))
            rig.follow(await rig.account.start())
            assert await booked_loss(rig) == pytest.approx(14 * float(sold) + FIRST_COMMISSIONS, rel=0.03)
            await rig.trade_bars(3)
            assert await rig.held("BBB") <= held

    asyncio.run(trade())


def test_the_user_is_told_when_coins_leave_without_a_price(tmp_path, monkeypatch):
    monkeypatch.setattr(TransferPrices, "price_ticks", lambda *_: 0)

    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, STOP_AT_CLOSE, **FLAGS) as rig:
            await transfer(rig, "withdraw AAA 60")
            await until(lambda: any("booked at the last close" in each for each in rig.swarm.events()), 5, rig.summary)

    asyncio.run(trade())


@pytest.mark.full
@pytest.mark.parametrize(("price", "step"), [(85, "1h"), (85, "1d"), (115, "1h")])
def test_deposited_coins_share_in_no_earlier_move_of_their_bar(tmp_path, monkeypatch, price, step):
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else price, "BBB": steady}
    returns = "Targets(ones * (market.step > 1), sizes=0.1, rebalance=False, stop_loss=0.05)"

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, returns, step=step, **BOOKS_DEPOSITS) as rig:
            rig.swarm.skip_to_close(before_s=20)
            rig.account.venue.control.inject(f"price AAAUSDT {price}")
            await transfer(rig, "deposit AAA 60")
            await rig.trade_bars()
            assert await rig.held("BBB") > 0, rig.summary()
            assert await rig.held("AAA") >= 60, rig.summary()

    asyncio.run(trade())


def test_a_takeover_counts_a_round_trip_in_a_flat_symbol_despite_a_deposit(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, HOLDS_ONLY_AAA, **FLAGS) as rig:
            await rig.account.stop(rig.swarm)
            lost = await lose_on_a_round_trip(rig, "BBB")
            rig.account.venue.control.inject("deposit USDT 1000")
            rig.follow(await rig.account.start())
            assert await booked_loss(rig) == pytest.approx(lost, rel=0.03)

    asyncio.run(trade())


@pytest.mark.ci_cases("BBB-True")
@pytest.mark.parametrize(("asset", "has_booked_one"), [("BBB", True), ("BBB", False), ("AAA", True), ("AAA", False)])
def test_a_gateway_with_a_new_journal_books_each_loss_by_hand_once(tmp_path, monkeypatch, asset, has_booked_one):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, HOLDS_ONLY_AAA, **FLAGS) as rig:
            session = rig.swarm.session
            held = await rig.held()
            lost = 0.0
            if has_booked_one:
                lost += await lose_on_a_round_trip(rig, asset)
                await await_booking(rig)
            await rig.account.crash(rig.swarm)
            lost += await lose_on_a_round_trip(rig, asset)
            rig.account.venue.control.inject("deposit USDT 1000")
            set_aside(session.directory / "gateway", "replaced")
            rig.follow(await rig.account.resume(session))
            await rig.trade_bars()
            await await_booking(rig)
            await rig.trade_bars(2)
            assert await rig.held() == held
            assert rig.swarm.snapshot().results.drawdown == pytest.approx(lost, rel=0.02)
        assert verify(session).findings == []

    asyncio.run(trade())


@pytest.mark.parametrize("successor", ["gateway", "session"])
def test_an_exit_hides_no_unbooked_loss_from_a_successor(tmp_path, monkeypatch, successor):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, SWAPS_AT_BAR_2, daily_loss_fraction_max=0.001) as rig:
            session = rig.swarm.session
            await lose_on_a_round_trip(rig, "AAA")
            await rig.trade_bars()
            await rig.account.crash(rig.swarm)
            lost = CASH - await rig.held("USDT")
            if successor == "session":
                rig.follow(await rig.account.start())
                assert await booked_loss(rig) == pytest.approx(lost, abs=1)
            else:
                set_aside(session.directory / "gateway", "replaced")
                rig.follow(await rig.account.resume(session))
                await await_booking(rig)
                state = rig.nodes[rig.leader]._state
                assert sum(state.portfolio.realised) * state.spec.quantum == pytest.approx(-lost)

    asyncio.run(trade())


@pytest.mark.full
def test_entries_resume_soon_after_a_series_of_trades_by_hand(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO_STEADY, SWAPS_AT_BAR_2) as rig:
            for _ in range(5):
                await rig.account.trade_by_hand("AAAUSDT", 1)
                await asyncio.sleep(3)
            await asyncio.sleep(14)
            await rig.trade_bars()
            assert await rig.held("BBB") > 0, rig.summary()

    asyncio.run(trade())


def test_no_entry_follows_a_loss_by_hand_during_the_start(tmp_path, monkeypatch):
    closes = {"AAA": lambda bar: 97 if bar < 2 else 99, "BBB": steady}

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, LONG_ABOVE_98, daily_loss_fraction_max=0.001) as rig:
            await rig.account.stop(rig.swarm)
            session = await rig.account.create()
            rig.account.venue.control.inject("lag 4s")
            lost = await lose_on_a_round_trip(rig, "BBB")
            rig.follow(await rig.account.resume(session))
            await rig.trade_bars()
            assert await rig.held("AAA") == 0
            await await_booking(rig)
            await rig.trade_bars()
            assert await rig.held("AAA") == 0
            state = rig.nodes[rig.leader]._state
            assert state.portfolio.realised[1] * state.spec.quantum == pytest.approx(-lost, rel=0.02)

    asyncio.run(trade())


@pytest.mark.ci_cases("edit")
@pytest.mark.parametrize("ending", ["edit", "restart", "limits", "next day"])
@pytest.mark.events_max(80_000, "the limit must outlast a new start, and so must its lifting")
def test_the_limit_outlasts_a_recovery_until_it_is_lifted(tmp_path, monkeypatch, ending):
    closes = {"AAA": lambda bar: {2: 90, 3: 96}.get(bar, steady(bar) if bar < 2 else 90.5), "BBB": steady}
    buys_at_bar_3 = "Targets(np.array([1.0, market.step >= 3]), sizes=np.array([0.6, 0.1]), rebalance=False)"

    async def start_again(rig):
        await rig.account.stop(rig.swarm)
        rig.follow(await (rig.account.start() if ending == "edit" else rig.account.resume(rig.swarm.session)))

    def activity(rig):
        return trading_verdict(rig.swarm.snapshot()).activity

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, buys_at_bar_3, daily_loss_fraction_max=0.05) as rig:
            await rig.trade_bars()
            await until(lambda: any("beyond its limit of 5%" in each for each in rig.alerts), 10, rig.summary)
            await start_again(rig)
            await rig.trade_bars()
            assert await rig.held("BBB") == 0
            rig.alerts.clear()
            await until(lambda: any("beyond its limit" in each for each in rig.alerts), 10, rig.summary)
            assert activity(rig) is Activity.REDUCING
            if ending == "next day":
                await rig.trade_bars(24)
            else:
                if ending == "limits":
                    await set_limits(rig.swarm.session, {"daily_loss_fraction_max": 0.07}, Console(quiet=True))
                else:
                    await rig.swarm.client.change_trading(TradingState.ACTIVE, "")
                await until(lambda: activity(rig) is Activity.TRADING, 5, "the end of the limit")
                await until(lambda: any("has resumed" in each for each in rig.alerts), 5, rig.summary)
                await start_again(rig)
                await rig.trade_bars()  # The day has lost over 5 % again, but less since the `resume`.
            assert await rig.held("BBB") > 0, rig.summary()

    asyncio.run(trade())
