"""What happens to the account during the month. Each incident begins with a position in both assets."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from decimal import Decimal
from functools import partial

from core.client.flatten import flatten, what_remains
from core.state.signed_changes import TradingState
from tests.support.month.judge import LOT, Stops
from tests.support.month.owner import Owner
from tests.support.month.prices import ASSETS
from tests.support.waiting import until

LINKS = (("venue",), ("market data",), ("venue", "market data"))
SIMULATED_S_MAX = 60
"""Timers run for this much of an outage, and for a moment after each close. The machine leaps over the rest."""
AFTER_MISSED_CLOSE_S = 0.2
LEAPS = 10
"""The leaps after an outage's last close. Each makes retries due, so that their back-offs grow as in real time."""
SWEPT = "BBB"
"""The owner keeps none of this asset, so a sweep can only take the swarm's coins."""


@dataclass(frozen=True)
class Incident:
    name: str
    cause: Callable[[Owner], Awaitable[None]]
    bars: int = 0
    """The number of bars that close while `cause` runs."""
    falling: tuple[str, ...] = ()
    """The assets whose stops are passed at one of those closes."""
    fall: float = 0.05
    may_end_entries: bool = False
    """Whether the swarm may be left in `reduce`."""


async def reboot_and_repeat_the_command(owner: Owner, bars: int) -> None:
    await owner.account.crash(owner.swarm)
    await owner.close_bars(bars)
    await owner.start()


async def reboot_and_resume(owner: Owner, bars: int) -> None:
    await owner.account.crash(owner.swarm)
    await owner.close_bars(bars)
    await owner.resume_session()


async def lose_power_during_a_cycle(owner: Owner) -> None:
    await owner.close_bars()
    await asyncio.sleep(owner.chance.uniform(0.0, 0.06))
    await owner.account.crash(owner.swarm)
    await owner.start()


async def halt_and_reboot(owner: Owner) -> None:
    await owner.swarm.client.change_trading(TradingState.HALTED, "by the owner")
    await owner.account.crash(owner.swarm)
    await owner.start()
    assert owner.swarm.snapshot().trading == TradingState.HALTED
    await owner.swarm.client.change_trading(TradingState.ACTIVE, "")


async def edit_the_strategy(owner: Owner) -> None:
    await owner.account.stop(owner.swarm)
    owner.stops = Stops(loss=owner.chance.choice([0.015, 0.025]), trailing=owner.chance.choice([0.025, 0.04]))
    await owner.start()


async def trade_by_hand(owner: Owner) -> None:
    await owner.account.trade_by_hand("AAAUSDT", owner.chance.choice([20, -20]))
    fills = owner.exchange.take_fills("AAA")
    assert len({fill.order_id for fill in fills}) == 1
    owner.judges["AAA"].traded_by_hand(sum(fill.change for fill in fills))


async def trade_by_hand_between_sessions(owner: Owner) -> None:
    await owner.account.shut_down(owner.swarm)
    await trade_by_hand(owner)
    await owner.start()


async def flatten_and_resume(owner: Owner) -> None:
    for judge in owner.judges.values():
        judge.flatten_requested()
    async with asyncio.timeout(5):
        await flatten(owner.swarm.client, (0, 1), "by the owner")
        await what_remains(owner.swarm.client, (0, 1), 5)
    owner.check_fills()
    assert not any(judge.is_open for judge in owner.judges.values())
    await owner.swarm.client.change_trading(TradingState.ACTIVE, "")


async def replace_the_key(owner: Owner, bars: int) -> None:
    await owner.account.stop(owner.swarm)
    owner.exchange.replace_key()
    await owner.close_bars(bars)
    await owner.start()


async def fail_at_the_start(owner: Owner, bars: int) -> None:
    await owner.account.stop(owner.swarm)
    owner.damage_model()
    await owner.start()
    await owner.trade_bars(bars)
    await owner.swarm.told("ValueError")
    await owner.account.stop(owner.swarm)
    owner.repair_model()
    await owner.start()


async def fail_later(owner: Owner, bars: int) -> None:
    owner.damage_model()
    await owner.trade_bars(bars)
    await owner.swarm.told("ValueError")
    owner.repair_model()


async def sweep(owner: Owner, share: Decimal, bars: int = 0) -> None:
    """Move a share of the position into savings. `bars` close before the swarm can have noticed that."""
    judge = owner.judges[SWEPT]
    amount = judge.owned * share // LOT * LOT
    owner.exchange.sweep(SWEPT, amount)
    judge.swept(amount)
    await owner.close_bars(bars)
    await owner.await_stops()
    await until(lambda: owner.booked()[SWEPT] < judge.owned + LOT, what="the booking of the sweep", every_s=0.5)


async def lose_links(owner: Owner, *, links: tuple[str, ...], length_s: int, bars: int, is_silent: bool) -> None:
    share_after_close = owner.chance.uniform(0.1, 0.9)
    after_close_s = share_after_close * min(length_s, owner.bar_s)
    simulated_s = min(length_s, SIMULATED_S_MAX)
    simulated_after_s = share_after_close * simulated_s
    owner.leap_to_close(before_s=min(length_s, owner.bar_s) - after_close_s)
    with contextlib.ExitStack() as outage:
        for link in links:
            server = owner.exchange.servers[link]
            outage.enter_context(server.silent() if is_silent else server.refusing())
        await asyncio.sleep(simulated_s - simulated_after_s - AFTER_MISSED_CLOSE_S)
        for _ in range(bars):
            await owner.close_bars()
            await asyncio.sleep(AFTER_MISSED_CLOSE_S)
        for _ in range(LEAPS):
            owner.account.machine.suspend((after_close_s - simulated_after_s) / LEAPS)
            await asyncio.sleep(simulated_after_s / LEAPS)
    owner.came_up()
    assert any(judge.awaits_stop for judge in owner.judges.values()), "the outage did not hold up any stop"
    await owner.await_stops()


def outage(links: tuple[str, ...], length_s: int, bar_s: int, chance: random.Random) -> Incident:
    bars = math.ceil(length_s / bar_s)
    is_silent = chance.random() < 0.5
    return Incident(
        name=f"{' and '.join(links)} {'silent' if is_silent else 'refusing'} for {length_s} s",
        cause=partial(lose_links, links=links, length_s=length_s, bars=bars, is_silent=is_silent),
        bars=bars,
        falling=tuple(chance.sample(ASSETS, chance.randint(1, 2))),
        may_end_entries="venue" in links,
    )


def _with_fall(cause: Callable[..., Awaitable[None]], chance: random.Random) -> Incident:
    """Return an incident in which one stop is passed. The other position stays, so that it could be bought twice."""
    bars = chance.randint(1, 3)
    name = cause.__name__.replace("_", " ")
    return Incident(name, partial(cause, bars=bars), bars=bars, falling=(chance.choice(ASSETS),))


def short_incidents(chance: random.Random) -> list[Incident]:
    """Return the incidents that also run in CI."""
    return [
        _with_fall(reboot_and_resume, chance),
        _with_fall(replace_the_key, chance),
        _with_fall(fail_later, chance),
        Incident("power cut in a cycle", lose_power_during_a_cycle, bars=1, falling=(chance.choice(ASSETS),)),
        Incident("fall of 30 %", Owner.trade_bars, bars=1, falling=ASSETS, fall=0.3),
        Incident("flatten and resume", flatten_and_resume),
    ]


def all_incidents(chance: random.Random, bar_s: int) -> list[Incident]:
    links = chance.sample(LINKS, len(LINKS))
    lengths_s = (10, chance.choice([35, 60, 600, 7_200]), 86_400)
    outages = [
        outage(lost, length_s, bar_s=bar_s, chance=chance) for lost, length_s in zip(links, lengths_s, strict=True)
    ]
    half = Decimal("0.5")
    return [
        *short_incidents(chance),
        *outages,
        _with_fall(reboot_and_repeat_the_command, chance),
        _with_fall(fail_at_the_start, chance),
        Incident("sweep", partial(sweep, share=chance.choice([half, Decimal(1)]))),
        Incident("sweep just before a stop", partial(sweep, share=half, bars=1), bars=1, falling=(SWEPT,)),
        Incident("halt and reboot", halt_and_reboot),
        Incident("edit the strategy", edit_the_strategy),
        Incident("trade by hand", trade_by_hand),
        Incident("trade by hand between sessions", trade_by_hand_between_sessions),
    ]
