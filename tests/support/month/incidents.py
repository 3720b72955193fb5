"""What happens to the account during the month. Each incident begins with a position in both assets."""

from __future__ import annotations

import asyncio
import contextlib
import math
import random
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from decimal import Decimal
from functools import partial

from core.model.state.signed_changes import TradingState
from core.observe.client.flatten import flatten, what_remains
from tests.support.month.judge import LOT, SALE_S_MAX, Stops
from tests.support.month.owner import Owner
from tests.support.month.prices import ASSETS, Move
from tests.support.waiting import until

LINKS = (("venue",), ("market data",), ("venue", "market data"))
SIMULATED_S_MAX = 60
"""Timers run for this much of an outage, and for a moment after each close. The machine leaps over the rest."""
AFTER_MISSED_CLOSE_S = 0.2
LEAPS = 10
"""The leaps after an outage's last close. Each makes retries due, so that their back-offs grow as in real time."""
FURTHER_FALL = 0.04
"""This takes the price below the limit of any sale that was priced at the close."""
OWNER_PAUSE_S = 60
SWEPT = "BBB"
"""The owner keeps none of this asset, so a sweep can only take the swarm's coins."""


@dataclass(frozen=True)
class Incident:
    name: str
    cause: Callable[[Owner], Awaitable[None]]
    bars: int = 0
    """The number of bars that close while `cause` runs."""
    move: Move = field(default_factory=Move)
    dipping: tuple[str, ...] = ()
    """The assets whose stops `cause` passes within a bar."""
    cancelling: tuple[str, ...] = ()
    """The assets whose stop orders are cancelled. Every other stop order must stay until it fills."""

    @property
    def stopped(self) -> tuple[str, ...]:
        """The assets whose stops are passed."""
        return self.dipping + (self.move.assets if self.move.change < 0 else ())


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
    await owner.trade_bars()  # The earlier distances apply until the new strategy has decided.


async def trade_by_hand(owner: Owner) -> None:
    await _fill_by_hand(owner)
    await asyncio.sleep(10)  # Entries pause until the trade is booked, and no timer fires during a leap to the close.


async def _fill_by_hand(owner: Owner) -> None:
    await owner.account.trade_by_hand("AAAUSDT", owner.chance.choice([20, -20]))
    fills = owner.exchange.take_fills("AAA")
    assert len({fill.order_id for fill in fills}) == 1
    locked = sum(order.quantity for order in owner.exchange.resting_stops("AAA"))
    owner.judges["AAA"].traded_by_hand(sum(fill.change for fill in fills), locked)


async def trade_by_hand_between_sessions(owner: Owner) -> None:
    await owner.account.stop(owner.swarm)
    await _fill_by_hand(owner)
    await owner.start()
    await owner.await_books(timeout_s=30)  # The gateway books the trade once the account's history cannot lag.
    await owner.check_cash()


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
    for order in owner.exchange.resting_stops(SWEPT):  # It locks the coins.
        await owner.account.request("order.cancel", symbol=f"{SWEPT}USDT", orderId=order.order_id)
    owner.exchange.sweep(SWEPT, amount)
    judge.swept(amount)
    await owner.close_bars(bars)
    await owner.await_stops()
    await until(lambda: owner.booked()[SWEPT] < judge.owned + LOT, what="the booking of the sweep", every_s=0.5)
    owner.account.machine.suspend(OWNER_PAUSE_S)


async def lose_links(
    owner: Owner, *, links: tuple[str, ...], length_s: int, bars: int, is_silent: bool, move: Move
) -> None:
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
        if move.ends_signal:
            for asset in move.assets:
                owner.exchange.move_price(asset, owner.last_close(asset) * (1 - FURTHER_FALL))
        for _ in range(LEAPS):
            owner.account.machine.suspend((after_close_s - simulated_after_s) / LEAPS)
            await asyncio.sleep(simulated_after_s / LEAPS)
    owner.came_up()
    for asset in move.assets:
        assert owner.judges[asset].awaits_stop == (asset not in owner.resting), "only a stop order sells in an outage"
    await owner.await_stops()
    # A stop order sells without the gateway, whose back-offs would otherwise outlast the leaps to the next bars.
    await until(owner.exchange.streams_quotes, what="the gateway's stream of quotes")
    await until(lambda: owner.swarm.snapshot().venue == "connected", what="the link to the venue")
    await owner.await_books(SALE_S_MAX)


def outage(links: tuple[str, ...], length_s: int, bar_s: int, chance: random.Random) -> Incident:
    bars = math.ceil(length_s / bar_s)
    is_silent = chance.random() < 0.5
    move = Move(tuple(chance.sample(ASSETS, chance.randint(1, 2))), ends_signal=chance.random() < 0.5)
    name = f"{' and '.join(links)} {'silent' if is_silent else 'refusing'} for {length_s} s"
    return Incident(
        name=f"{name}, as the signal ends" if move.ends_signal else name,
        cause=partial(lose_links, links=links, length_s=length_s, bars=bars, is_silent=is_silent, move=move),
        bars=bars,
        move=move,
    )


def _with_fall(cause: Callable[..., Awaitable[None]], chance: random.Random) -> Incident:
    """Return an incident in which one stop is passed. The other position stays, so that it could be bought twice."""
    bars = chance.randint(1, 3)
    name = cause.__name__.replace("_", " ")
    return Incident(name, partial(cause, bars=bars), bars=bars, move=Move((chance.choice(ASSETS),)))


def short_incidents(chance: random.Random) -> list[Incident]:
    """Return the incidents of the short form, which runs without `--full`."""
    return [
        _with_fall(reboot_and_resume, chance),
        _with_fall(replace_the_key, chance),
        _with_fall(fail_later, chance),
        Incident("power cut in a cycle", lose_power_during_a_cycle, bars=1, move=Move((chance.choice(ASSETS),))),
        Incident("fall of 30 %", Owner.trade_bars, bars=1, move=Move(ASSETS, change=-0.3)),
        Incident("flatten and resume", flatten_and_resume, cancelling=ASSETS),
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
        Incident("sweep", partial(sweep, share=chance.choice([half, Decimal(1)])), cancelling=(SWEPT,)),
        Incident(
            "sweep just before a stop",
            partial(sweep, share=half, bars=1),
            bars=1,
            move=Move((SWEPT,)),
            cancelling=(SWEPT,),
        ),
        Incident("halt and reboot", halt_and_reboot),
        Incident("edit the strategy", edit_the_strategy, bars=1, cancelling=ASSETS),
        Incident("trade by hand", trade_by_hand),
        Incident("trade by hand between sessions", trade_by_hand_between_sessions),
    ]
