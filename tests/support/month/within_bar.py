"""The further incidents of a month with `within_bar=True`: dips that no close shows, and stop orders that must move."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable
from functools import partial

from core.model.protection import Cover
from core.model.state.signed_changes import TradingState
from tests.support.month.incidents import (
    Incident,
    lose_power_during_a_cycle,
    reboot_and_repeat_the_command,
    reboot_and_resume,
)
from tests.support.month.owner import Owner
from tests.support.month.prices import ASSETS, Move
from tests.support.waiting import until

DIPS_PER_BAR = 0.05
NEAR_MISS = -0.004
RISE = Move(ASSETS, change=0.02)
"""This moves the trailing stop, but a return to the earlier price does not reach it."""


async def dip_while_trading(owner: Owner, assets: tuple[str, ...], depth: float = 0.01) -> None:
    def are_covered() -> bool:
        checks = [owner.swarm.snapshot().stop_checks.get(f"{asset}USDT") for asset in assets]
        return all(check is not None and check.cover is not Cover.OFF for check in checks)

    # After an outage, the gateway's quotes may return later than the nodes' bars.
    await until(are_covered, what="a stop that the monitor shows as resting or watched")
    await owner.dip(assets, depth)
    await owner.await_stops()


async def maybe_dip(owner: Owner) -> None:
    """Sometimes let the price of a position dip through its stop, or to just above it."""
    for asset, judge in owner.judges.items():
        if judge.is_open and owner.chance.random() < DIPS_PER_BAR:
            await dip_while_trading(owner, (asset,), depth=owner.chance.choice([0.01, NEAR_MISS]))


async def dip_after_a_crash(owner: Owner, assets: tuple[str, ...]) -> None:
    await owner.account.crash(owner.swarm)
    await owner.dip(assets)
    await _restart(owner)


async def dip_just_before_a_crash(owner: Owner, assets: tuple[str, ...]) -> None:
    await owner.dip(assets)
    await owner.account.crash(owner.swarm)
    await _restart(owner)


async def dip_between_sessions(owner: Owner, assets: tuple[str, ...]) -> None:
    await owner.account.stop(owner.swarm)
    await owner.dip(assets)
    await owner.start()


async def dip_during_a_halt(owner: Owner, assets: tuple[str, ...]) -> None:
    await owner.swarm.client.change_trading(TradingState.HALTED, "by the owner")
    await dip_while_trading(owner, assets)
    await owner.swarm.client.change_trading(TradingState.ACTIVE, "")


async def dip_without_the_venue(owner: Owner, assets: tuple[str, ...]) -> None:
    """Lose only the link for orders. The quotes still show the dip, so a watched stop must sell afterwards."""
    server = owner.exchange.servers["venue"]
    with owner.chance.choice([server.silent, server.refusing])():
        await asyncio.sleep(0.5)
        await owner.dip(assets)
        await asyncio.sleep(0.5)
    owner.came_up()
    await owner.await_stops()


async def _restart(owner: Owner) -> None:
    await owner.chance.choice([owner.start, owner.resume_session])()


def _with_dip(cause: Callable[..., Awaitable[None]], *assets: str) -> Incident:
    return Incident(cause.__name__.replace("_", " "), partial(cause, assets=assets), dipping=assets)


DIP = _with_dip(dip_while_trading, *ASSETS)


def incidents_within_bars(chance: random.Random, resting: tuple[str, ...]) -> list[Incident]:
    """Return the incidents. While the swarm cannot act, only an asset with a resting stop dips."""
    unattended = (dip_after_a_crash, dip_just_before_a_crash, dip_between_sessions, dip_during_a_halt)
    reboot = partial(chance.choice([reboot_and_resume, reboot_and_repeat_the_command]), bars=2)
    return [
        DIP,
        _with_dip(dip_without_the_venue, *ASSETS),
        *(_with_dip(cause, chance.choice(resting)) for cause in unattended),
        Incident("power cut while the stops move", lose_power_during_a_cycle, bars=1, move=RISE, cancelling=ASSETS),
        Incident("rise during a reboot", reboot, bars=2, move=RISE, cancelling=ASSETS),
    ]
