"""A month of hourly bars and a year of daily bars on one account, with everything that happens to it meanwhile.

The seed chooses the prices, the order of the incidents and their details. The exchange's record is the judge. With
`-s`, the test prints how long each stop that was passed during an incident took to sell.
"""

from __future__ import annotations

import asyncio
import random

import pytest

from core.state.signed_changes import TradingState
from tests.support.month.incidents import Incident, all_incidents, outage, short_incidents
from tests.support.month.owner import CASH, KEPT_AAA, Owner
from tests.support.month.prices import Prices
from tests.support.tiers import is_full
from tests.support.virtual.account import virtual_account, write_prices

pytestmark = [pytest.mark.virtual, pytest.mark.timeout(1_200)]

PRICE_BAND = 1.25
"""Binance accepts sales down to 0.8 of its reference price."""
BARS_BEFORE = 3
BARS_AFTER = 1
"""The signals stay on after an incident, so a swarm that forgot a position or a stop would buy again."""


def schedule(incidents: list[Incident], prices: Prices, bars: int, chance: random.Random) -> dict[int, Incident]:
    """Write at least `bars` closes, and return the incidents by the number of bars that close before each."""
    spare = max(0, bars - sum(BARS_BEFORE + incident.bars + BARS_AFTER for incident in incidents))
    gaps = chance.choices(range(len(incidents) + 1), k=spare)
    due = {}
    for index, incident in enumerate(chance.sample(incidents, len(incidents))):
        prices.wander(gaps.count(index))
        prices.open_positions()
        due[len(prices)] = incident
        prices.hold(incident.bars, incident.falling, incident.fall)
        prices.hold(BARS_AFTER)
    prices.wander(gaps.count(len(incidents)))
    return due


async def go_through(owner: Owner, incident: Incident) -> None:
    assert all(judge.is_open for judge in owner.judges.values())
    await owner.check_cash()
    print(f"after bar {owner.bars_closed}: {incident.name}")
    await incident.cause(owner)
    delays_s = owner.take_stop_delays_s()
    assert len(delays_s) == len(incident.falling)
    for delay_s in delays_s:
        print(f"  {incident.name}: a stop sold after {delay_s:.1f} s")
    if incident.may_end_entries and owner.swarm.snapshot().trading == TradingState.REDUCING:
        owner.leap_to_close(before_s=60)
        await owner.swarm.client.change_trading(TradingState.ACTIVE, "")


async def trade_with_incidents(owner: Owner, due: dict[int, Incident], bars: int) -> None:
    other_stops = 0
    for bar, incident in due.items():
        await owner.trade_bars(bar - owner.bars_closed)
        other_stops += len(owner.take_stop_delays_s())
        await go_through(owner, incident)
    await owner.trade_bars(bars - owner.bars_closed)
    await owner.check_cash()
    other_stops += len(owner.take_stop_delays_s())
    print(f"{other_stops} more stops sold between the incidents")


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.prove) for seed in range(1, 21))])
@pytest.mark.parametrize(("step", "bar_s", "bars"), [("1h", 3_600, 720), ("1d", 86_400, 365)], ids=["month", "year"])
@pytest.mark.ci_cases("year-0")
@pytest.mark.events_max(84_000, "seven incidents, three of them with a restart")
def test_the_account_stays_right(tmp_path, monkeypatch, step, bar_s, bars, seed):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.setattr("core.commands.exchange.PRICE_BAND", PRICE_BAND)
    chance = random.Random(f"{step} {seed}")
    prices = Prices(chance)
    if seed or is_full():
        due = schedule(all_incidents(chance, bar_s), prices, bars=bars, chance=chance)
    else:
        brief_outage = outage(("venue", "market data"), 10, bar_s=bar_s, chance=chance)
        due = schedule([*short_incidents(chance), brief_outage], prices, bars=0, chance=chance)
    columns = {f"{asset}USDT": lambda bar, own=own: own[bar % len(own)] for asset, own in prices.closes.items()}
    file = write_prices(tmp_path / "prices.csv", columns, len(prices) + 100)
    balances = ("--balance", f"USDT={CASH}", "--balance", f"AAA={KEPT_AAA}")
    flags = {"market": "binance:AAAUSDT,BBBUSDT", "existing_holdings": "keep"}

    async def trade() -> None:
        async with virtual_account(tmp_path, file, *balances, step=step, **flags) as account:
            owner = Owner(account, tmp_path, prices=prices, chance=chance, bar_s=bar_s)
            await owner.start()
            try:
                await trade_with_incidents(owner, due, len(prices))
            except (AssertionError, TimeoutError) as failure:
                events = owner.swarm.events()[-25:]
                failure.add_note("\n  ".join([f"The events up to bar {owner.bars_closed}:", *events]))
                for asset, judge in owner.judges.items():
                    failure.add_note(f"The last fills of {asset}, which leave {judge.owned}: {judge.fills[-4:]}")
                raise

    asyncio.run(trade())
