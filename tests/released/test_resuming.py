"""A stored session of each format resumes with `tradetui start`, is upgraded, trades on and verifies clean."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.model.rules import NEWEST_RULES
from core.observe.client.client import running_epoch
from core.orders.accounting.node_book import replay_node
from core.orders.accounting.verify import verify
from core.session.settings import read_toml
from core.session.store import Session
from tests.released.write_resumable import SESSIONS
from tests.support.sessions.stored import go_back_to, resumed, stored_account, unpack
from tests.support.virtual.account import VirtualAccount
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def trade_on(session: Session) -> None:
    """Resume a session on recorded prices until it has filled new orders, and compare its books with the venue's."""
    before = replay_node(session, 0).state
    settings = session.settings()
    orders_before = verify(session).counts["orders at the venue"]
    go_back_to(session)

    async def trade() -> None:
        async with resumed(session) as swarm:
            await swarm.first_cycle()
            await swarm.cycles(4)
            await swarm.rest()

    asyncio.run(trade())
    verdict = verify(session)
    assert verdict.findings == []
    assert verdict.counts["orders at the venue"] > orders_before
    assert verdict.counts["orders in doubt"] == 0
    after = replay_node(session, 0).state
    assert after.rules == NEWEST_RULES
    assert read_toml(session.settings_file)["rules"] == NEWEST_RULES, "an earlier release must refuse the session"
    assert session.settings() == settings
    assert after.portfolio.positions.tolist() != before.portfolio.positions.tolist()


@pytest.mark.parametrize("name", [name for name in SESSIONS if name.endswith("-recorded")])
@pytest.mark.ci_cases("0.1-recorded", "0.4-recorded")
def test_a_stopped_session_trades_on(name: str, tmp_path: Path) -> None:
    trade_on(unpack(name, tmp_path))


@pytest.mark.parametrize("name", ["0.2-crashed", "0.7-crashed"])
def test_orders_that_were_in_flight_at_a_crash_are_settled_once(name: str, tmp_path: Path) -> None:
    session = unpack(name, tmp_path)
    assert verify(session).counts["orders in doubt"] > 1
    trade_on(session)


def test_a_session_that_crashed_on_the_fast_path_trades_on(tmp_path: Path) -> None:
    session = unpack("0.7-fast-path", tmp_path)
    assert session.settings().fast_path
    assert replay_node(session, 0).undecided
    trade_on(session)


def test_a_session_that_ran_on_another_quic_library_trades_on(tmp_path: Path) -> None:
    session = unpack("0.7-crashed", tmp_path)
    stored = session.settings_file.read_text(encoding="utf-8")
    assert 'quic = "aioquic"' in stored
    session.settings_file.write_text(stored.replace('quic = "aioquic"', 'quic = "qh3"'), encoding="utf-8")
    trade_on(session)


async def holdings(account: VirtualAccount) -> dict[str, object]:
    """Return the account's balances and its resting orders."""
    orders = await account.request("openOrders.status")
    balances = {asset: await account.balance(asset) for asset in ("USDT", "AAA", "BBB")}
    return balances | {"orders": [(each["orderId"], each["stopPrice"], each["origQty"]) for each in orders]}


def assert_exact(swarm: VirtualSwarm, *, coins: float, paid: float) -> None:
    """Compare the monitor with the account. A session of 0.7 has booked 98 of the 98.901 coins that it bought."""
    snapshot = swarm.snapshot()
    (row,) = snapshot.positions
    profit = coins * row.mark_price - paid
    assert row.quantity == pytest.approx(coins)
    assert row.realised + row.unrealised == pytest.approx(profit, abs=0.03)
    assert snapshot.equity == pytest.approx(100_000 + profit, abs=0.03)


@pytest.mark.parametrize("name", ["0.7-stop", "1.0-stop", "1.1-stop"])
def test_a_live_session_keeps_its_position_and_its_resting_stop_order(name: str, tmp_path: Path) -> None:
    async def trade() -> None:
        async with stored_account(name, tmp_path) as (account, session):
            positions = replay_node(session, 0).state.portfolio.positions.tolist()
            before = await holdings(account)
            assert before["AAA"] > 590
            assert len(before["orders"]) == 1
            paid = float(100_000 - before["USDT"])
            async with resumed(session) as swarm:
                await swarm.first_cycle()
                await swarm.cycles(5)
                assert_exact(swarm, coins=float(before["AAA"] - 500), paid=paid)
                assert (await running_epoch(swarm.client)).rules == NEWEST_RULES
            assert await holdings(account) == before
            assert replay_node(session, 0).state.portfolio.positions.tolist() == positions
            assert verify(session).findings == []

            async with resumed(session) as swarm:
                await swarm.cycles(1)
                account.venue.control.inject("price AAAUSDT 80")
                await until(lambda: not any(row.quantity >= 1 for row in swarm.snapshot().positions), what="the sale")
                after = await holdings(account)
                assert_exact(swarm, coins=float(after["AAA"] - 500), paid=float(100_000 - after["USDT"]))
            assert 500 <= await account.balance("AAA") < 501, "the owner's coins stay"
            assert verify(session).findings == []

    asyncio.run(trade())


@pytest.mark.events_max(50_000, "the stored session has one-second bars, and a withdrawal takes a while to be booked")
def test_coins_that_the_owner_withdraws_from_a_resumed_session_are_not_bought_again(tmp_path: Path) -> None:
    """Under its own rules, a session of release 0.5 bought them again."""

    async def trade() -> None:
        async with stored_account("0.5-live", tmp_path) as (account, session):
            before = await holdings(account)
            async with resumed(session) as swarm:
                await swarm.first_cycle()
                await swarm.cycles(3)
                assert await holdings(account) == before
                account.venue.control.inject("withdraw BBB 99")

                def is_booked() -> bool:
                    rows = swarm.snapshot().positions
                    return not any(row.instrument == "BBBUSDT" and row.quantity >= 1 for row in rows)

                await until(is_booked, 120, "the withdrawal")
                await swarm.cycles(5)
            assert await holdings(account) == before | {"BBB": before["BBB"] - 99}
            assert verify(session).findings == []

    asyncio.run(trade())
