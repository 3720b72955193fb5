"""Reads from a snapshot when a cycle can be profiled, what it usually takes, and whether it may be slowed down."""

from __future__ import annotations

import asyncio
import time
from statistics import fmean, median
from typing import Final

from core.market.pace import seconds_per_step
from core.model.node_status import Duty
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.toggles import Toggles
from core.observe.analysis.stages import CONSENSUS, ORDERS, mean_stage_times_ms, stage_times_ms
from core.observe.analysis.statistics import RECENT_CYCLES, in_condition, under
from core.observe.client.alerts import next_bar_s
from core.observe.client.profile.gathered import UsualCycle
from core.observe.client.pushes import SwarmNews
from core.observe.client.swarm_facts import market_of
from core.session.order_terms import deadlines_of
from core.session.settings import Settings
from core.timing.thread_sampling import FULL_SAMPLING_NS

SLOWDOWN: Final = 3.0
"""The factor by which sampling is assumed to slow computing. Cycles were measured to take up to this much longer."""
LEADERS_SHARE_MIN: Final = 0.3
"""The leader is assumed to do at least this share of the computing on a cycle's path."""
UNRESTED_MS: Final = 4 * FULL_SAMPLING_NS / 1e6
"""How long a cycle can be sampled without rests: in the strategy, the leader, a voter and the gateway."""
RESTED_DELAY: Final = 1 / 3
"""After that, sampling is assumed to add at most this share, because only about one slice in five is sampled."""
OVERDUE_S: Final = 10.0
USUAL_CYCLES_MIN: Final = 3


def _is_cycling(snapshot: SwarmSnapshot) -> bool:
    """Return whether another cycle is to be expected without an operator's action."""
    return any(node.node == snapshot.leader and node.duty not in (None, Duty.DONE) for node in snapshot.nodes)


def next_cycle_s(snapshot: SwarmSnapshot, now_ns: int) -> float:
    """Return the seconds until the next cycle is due; 0 if it is due now, or if trading has stopped."""
    if not _is_cycling(snapshot):
        return 0.0
    if (bar_s := next_bar_s(snapshot, now_ns)) is not None:
        return bar_s
    if not snapshot.cycles or "pace" not in snapshot.settings:
        return 0.0
    pace_s = seconds_per_step(str(snapshot.settings["pace"]))
    since_s = max(0.0, (now_ns - snapshot.cycles[-1].started_ns) / 1e9)
    return -since_s % pace_s if pace_s else 0.0  # The cycles of an earlier profile have no records.


async def until_cycle_is_near(news: SwarmNews, *, ahead_s: float) -> None:
    while (wait_s := next_cycle_s(news.snapshot(), time.time_ns()) - ahead_s) > 0:
        await asyncio.sleep(min(wait_s, 1.0))


def patience_s(snapshot: SwarmSnapshot) -> float:
    """Return how much longer to sample if no whole cycle has run yet."""
    if not _is_cycling(snapshot):
        return 0.0
    last_s = snapshot.cycles[-1].wall_ms / 1e3 if snapshot.cycles else 0.0
    return OVERDUE_S + 2 * SLOWDOWN * last_s  # The cycle that is under way does not count.


def _recent(snapshot: SwarmSnapshot, toggles: Toggles) -> list[CycleRecord]:
    return under(in_condition(snapshot.cycles, snapshot.condition), toggles, RECENT_CYCLES)


def usual_cycle(snapshot: SwarmSnapshot, toggles: Toggles) -> UsualCycle | None:
    """Return the mean of the cycles that screen 1 shows under `toggles`; None if they are too few."""
    cycles = _recent(snapshot, toggles)
    if len(cycles) < USUAL_CYCLES_MIN:
        return None
    return UsualCycle(len(cycles), mean_stage_times_ms(cycles), fmean(each.decisions_committed for each in cycles))


def risk_of_expiry(snapshot: SwarmSnapshot, settings: Settings) -> str:
    """Return a refusal if sampling could keep orders from reaching the venue in time; otherwise empty.

    An order expires at the end of its lifetime, and on a live market also when the next bar closes.
    """
    cycles = _recent(snapshot, snapshot.toggles)
    if not cycles:
        return ""
    computing_ms = median(each.wall_ms if each.cpu_ms is None else each.cpu_ms for each in cycles) / LEADERS_SHARE_MIN
    usual_ms = median(stage_times_ms(CONSENSUS, cycles)) + median(stage_times_ms(ORDERS, cycles))
    lifetime_ms = deadlines_of(settings, len(snapshot.instruments)).lifetime_ms
    if _sampled_ms(usual_ms, computing_ms) >= lifetime_ms:
        return (
            f"not profiling, because orders could expire: consensus and orders take {usual_ms / 1e3:.1f} s of an "
            f"order's {lifetime_ms / 1e3:.1f} s, and sampling slows them; press b and p first, or raise "
            "order_lifetime_s"
        )
    market = market_of(snapshot)
    after_close_ms = [(each.bars_ms or 0.0) + each.wall_ms for each in cycles]
    # If every cycle is late already, only a profile can show why.
    if market is not None and min(after_close_ms) < market.step_ms <= _sampled_ms(median(after_close_ms), computing_ms):
        return (
            f"not profiling, because orders could expire: a cycle ends {median(after_close_ms) / 1e3:.1f} s into a bar "
            f"of {market.step_ms / 1e3:g} s, and sampling slows it; profile with longer bars, or on a recording"
        )
    return ""


def _sampled_ms(usual_ms: float, computing_ms: float) -> float:
    """Return how long work that usually takes `usual_ms` may take while it is sampled."""
    slowed_ms = (SLOWDOWN - 1) * min(usual_ms, computing_ms)
    return usual_ms + min(slowed_ms, UNRESTED_MS + RESTED_DELAY * usual_ms)
