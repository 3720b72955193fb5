"""Runs a tuning on a swarm, for the command and for the monitor, and says when that is not allowed."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final, Protocol

from core.model.records import SwarmSnapshot
from core.model.text.plain_text import age
from core.observe.analysis.experiment_log import to_dict
from core.observe.analysis.experiment_run import Swarm, run_experiment
from core.observe.analysis.tuning.schedule import STEP_MAX_S
from core.observe.analysis.tuning.tuner import Tuner
from core.observe.client.other_load import measuring_other_load
from core.observe.client.swarm_facts import step_interval_s

CHECK_S: Final = 0.5


class TunedSwarm(Swarm, Protocol):
    def keep_experiment(self, values: dict[str, object]) -> None: ...


def refusal(snapshot: SwarmSnapshot) -> str:
    """Return why this swarm must not be tuned now; empty if it may."""
    if snapshot.settings.get("venue_address"):
        return "this swarm trades at an outside venue"
    if snapshot.hosts:  # only a gateway's host knows the venue
        return "this swarm runs on several hosts, and may trade at an outside venue"
    if reason := slow_steps(snapshot):
        return reason
    if not any(node.reachable for node in snapshot.nodes):
        return "no node is reachable"
    if snapshot.trading != "active":
        return f"trading is {snapshot.trading}"
    return ""


def slow_steps(snapshot: SwarmSnapshot) -> str:
    """Return why the market's steps are too slow for a tuning; empty if they are not."""
    step_s = step_interval_s(snapshot)
    if step_s <= STEP_MAX_S:
        return ""
    return f"steps of {age(step_s)} would take an hour or more; tune on recorded prices, with --pace 5/s"


def new_tuner(snapshot: SwarmSnapshot, *, is_bot: bool = False) -> Tuner:
    """Return a tuner. It leaves the strategy's switches of a bot alone, since they might trade its lasting account."""
    return Tuner(snapshot, step_s=step_interval_s(snapshot), seed=snapshot.cycles_total, tries_switches=not is_bot)


async def run_tuning(swarm: TunedSwarm, tuner: Tuner, tell: Callable[[str], None]) -> None:
    """Run `tuner` to its end, and store its experiments in the session.

    Even if the task is cancelled, the swarm is left in `tuner.toggles_after`, or else `tell` is called with an error
    message. Raises OSError if an experiment cannot be stored, and whatever the client raises for a refused switch.
    """
    keeper = _Keeper(swarm, tuner)
    following = asyncio.create_task(keeper.follow())
    try:
        with measuring_other_load(swarm, tuner):
            await run_experiment(swarm, tuner, tell)
    finally:
        following.cancel()
        keeper.store_experiments()


class _Keeper:
    """Stores a tuning's experiments as they end, and ends the tuning if the swarm may no longer be tuned."""

    def __init__(self, swarm: TunedSwarm, tuner: Tuner) -> None:
        self._swarm = swarm
        self._tuner = tuner
        self._stored = 0

    async def follow(self) -> None:
        while True:
            snapshot = self._swarm.snapshot()
            self._tuner.observe_captions(snapshot.captions)
            if reason := refusal(snapshot):
                self._tuner.give_up(reason)
            try:
                self.store_experiments()
            except OSError as error:
                self._tuner.give_up(f"an experiment cannot be stored in the session: {error}")
            await asyncio.sleep(CHECK_S)

    def store_experiments(self) -> None:
        for state in self._tuner.experiments[self._stored :]:
            self._swarm.keep_experiment(to_dict(state))
            self._stored += 1
