"""Begins each fit on time, and tells the leader's loop, the plan check and the leader watch what the fits allow.

The leader uses a model once it and a quorum have it. Until then it postpones a step that can wait, and otherwise
proposes the held plan, which every node can verify without a model. A strategy that is still starting counts as a
running fit, whether it is fitted or not.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator
from typing import Final

from core.market.live.quiet_period import QUIET
from core.model.fit_events import Waiting, fit_duration
from core.model.node_status import FitState
from core.model.records import Severity
from core.model.state.entries import Applied
from core.model.state.plan_messages import FitReport, Objection
from core.model.verification import Verification
from core.node.agreement import Agreement
from core.node.context import NodeContext
from core.node.faults import Wire
from core.node.fits.readiness import LeaderLag, Outlook, Readiness
from core.node.fits.reports import STARTING, FitReports
from core.node.fits.urgency import can_wait, is_flattening
from core.node.followers import LogFollower
from core.node.prices import Prices
from core.node.resignation import Resigner
from core.node.wakeup import Wakeup
from core.strategy.trader import Trader
from net.messages import Application, Committed

CHECK_INTERVAL_S: Final = 1.0
RESIGN_LAG_S: Final = 30.0
"""A leader resigns if its fit lags this far behind a quorum of followers."""
GRACE_S: Final = 40.0
"""The lag from which followers neither accept a held plan nor excuse a postponed step."""
RESIGN_AGAIN_S: Final = 3.0
DOUBT_S: Final = 5.0
"""How long a leader does without the model after nodes that reported it have left a step undecided."""
STALE_S: Final = 10.0
"""The wait of a live step from which the user is warned that its prices are old."""


class FitCoordinator(LogFollower):
    """Without a fitted strategy, it works only while some node's strategy is starting."""

    def __init__(
        self,
        context: NodeContext,
        *,
        trader: Trader,
        prices: Prices,
        agreement: Agreement,
        resigner: Resigner,
        wire: Wire,
        leader_wakeup: Wakeup,
    ) -> None:
        self._node = context.node
        self._state = context.state
        self._trader = trader
        self._prices = prices
        self._agreement = agreement
        self._resigner = resigner
        self._leader_wakeup = leader_wakeup
        self._tasks = context.tasks
        self._events = context.events
        self._has_joined = False
        self._is_on = False
        self._reports = FitReports(context.node, context.state, wire)
        self._lag = LeaderLag()
        self._changed = Wakeup()
        self._fit_began = asyncio.Event()
        self._last_hold: tuple[int | None, int] = (None, -1)
        """The leader and the step of the latest held plan."""
        self._checked_steps: list[int] = []
        """The step of each live plan that this node is checking."""
        self._doubt_until_s = 0.0
        self._resign_again_s = 0.0

    # Following the log, the clock and the other nodes

    def start(self) -> None:
        """Begin to report and fit. Call it once the log is replayed, and again if the strategy starts after that."""
        self._has_joined = True
        if self._trader.models:
            self._tasks.spawn(self._await_fits_forever())
        self._switch_on_if_needed()
        self._update()

    def stop(self) -> None:
        """Begin no further fit, although entries may still arrive."""
        self._has_joined = False
        self._is_on = False

    def _is_needed(self) -> bool:
        has_starting_peer = self._prices.is_live and bool(self._trader.strategies) and self._reports.is_any_starting
        return bool(self._trader.models) or self._trader.is_starting or has_starting_peer

    def _switch_on_if_needed(self) -> None:
        if not self._is_on and self._is_needed():
            self._is_on = True
            self._tasks.spawn(self._check_while_needed())

    async def _check_while_needed(self) -> None:
        """Notice what has no event, such as a bar that passes undecided, a lost model or a successful retry."""
        while self._is_needed():
            await QUIET.sleep(CHECK_INTERVAL_S)
            self._update()
            self._resign_if_behind()
            if not QUIET.is_resting:
                self._reports.repeat()
        self._is_on = False
        self._notify()

    async def _await_fits_forever(self) -> None:
        while True:
            await self._fit_began.wait()
            self._fit_began.clear()
            await self._trader.models.wait(self._next_step())
            self._update()

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        self._update()

    def on_restore(self) -> None:
        self._update()

    def receive(self, sender: int, message: Application) -> None:
        if not self._has_joined:
            return
        if self._reports.receive(sender, message):
            self._switch_on_if_needed()
            self._update()
            self._notify()
        if not self._is_on:
            self._reports.respond(sender, self._own_report(self._next_step()))

    def connected(self) -> None:
        self._reports.repeat()

    def disconnected(self, peer: int) -> None:
        self._reports.forget(peer)

    def _update(self) -> None:
        if not self._is_on:
            return
        step = self._next_step()
        self._trader.models.begin(step)
        own = self._own_report(step)
        if self._reports.publish(own):
            self._notify()
            if own.state is FitState.FITTING and self._trader.models:
                self._fit_began.set()
        leader = self._agreement.leader
        holder, held_step = self._last_hold
        self._lag.update(
            time.monotonic(),
            has_successors=bool(self._reports.readiness(own).successors(leader)),
            is_holding=holder == leader and not self._state.is_decided(held_step + 1),
        )

    def _notify(self) -> None:
        self._changed.set()
        self._leader_wakeup.set()

    def _next_step(self) -> int:
        """Return the oldest step that a leader may still decide, or whose plan this node is still checking."""
        undecided: int = min(self._state.decided_step.tolist()) + 1
        if not self._prices.is_live:
            return undecided
        newest_closed = (self._prices.now_ms() - self._prices.closing_ms(0)) // self._state.spec.step_ms
        return max(min([undecided, *self._checked_steps]), newest_closed)

    def _own_report(self, step: int) -> FitReport:
        models = self._trader.models
        if self._trader.is_starting:
            return STARTING
        if models:
            return FitReport(models.model_id(step), models.state(step))
        # Without fits, a strategy that failed to start plans to hold, and the comparison of plans deals with that.
        is_missed = not self._trader.is_loaded and self._reports.is_any_fitted
        return FitReport(None, FitState.FAILED if is_missed else FitState.READY)

    def _readiness(self, step: int) -> Readiness:
        return self._reports.readiness(self._own_report(step))

    def _outlook(self, step: int) -> Outlook:
        readiness = self._readiness(step)
        outlook = readiness.outlook(self._agreement.leader)
        is_doubted = time.monotonic() < self._doubt_until_s and not readiness.is_unanimous
        return Outlook.PENDING if outlook is Outlook.READY and is_doubted else outlook

    # The leader's side

    def postpones(self, step: int) -> bool:
        """Return whether an honest leader would now wait for a fit before it trades `step`."""
        if not self._is_on or self._outlook(step) is not Outlook.PENDING:
            return False
        return can_wait(self._state, self._prices, step, is_fitted=bool(self._trader.models))

    def is_waiting(self) -> bool:
        """Return whether the next step is due, but postponed."""
        if not self._is_on:
            return False
        step = self._next_step()
        return self._prices.now_ms() >= self._prices.closing_ms(step) and self.postpones(step)

    def waiting_activity(self) -> str:
        """Return the leader's activity while it postpones a due step, and otherwise ""."""
        if not self.is_waiting():
            return ""
        return Waiting.FOR_FIT if self._trader.models else Waiting.FOR_START

    async def next_live_step(self) -> int:
        """Wait for a step like `Prices.next_step`, and then for as long as it is postponed."""
        postponed = None
        while self.postpones(step := await self._prices.next_step()):
            postponed = step
            self._leader_wakeup.set()
            while self.postpones(step):
                self._changed.clear()
                await self._changed.sleep(CHECK_INTERVAL_S)
                if self._next_step() > step:
                    break
        if step == postponed:
            self._warn_if_stale(step)
        return step

    def _warn_if_stale(self, step: int) -> None:
        age_s = (self._prices.now_ms() - self._prices.closing_ms(step)) / 1e3
        if age_s >= STALE_S and self._outlook(step) is Outlook.READY:
            self._events.add(
                Severity.WARNING,
                f"step {step:,} waited for the strategy until {fit_duration(age_s)} after its close; its orders are"
                " priced from that close, so they may not fill",
            )

    def choose_hold(self, step: int) -> bool:
        """Return whether the cycle that has begun at `step` must do without the model."""
        if not self._is_on or self._trader.verification is not Verification.PLANS:
            return False
        outlook = self._outlook(step)
        # If a node was lost since the cycle began, a refused plan leads back to the wait, but a hold would be final.
        if outlook is Outlook.READY or self.postpones(step):
            return False
        self._last_hold = (self._node, step)
        return True

    def allows_one_round(self, step: int) -> bool:
        """Return whether every follower can still verify the plan of `step` once it is committed."""
        if not self._is_on or self._trader.verification is not Verification.PLANS:
            return True
        models = self._trader.models
        # On a recording, the commit of a model's last step begins the next fit at once.
        discards_model = not self._prices.is_live and models.model_id(step) != models.model_id(step + 1)
        return not discards_model and self._readiness(step).is_unanimous and self._outlook(step) is Outlook.READY

    def note_no_quorum(self, step: int) -> None:
        """Doubt the reports, so that a node that reports a model but signs nothing cannot make stops wait for a fit."""
        if self._is_on and self._outlook(step) is Outlook.READY:
            self._doubt_until_s = time.monotonic() + DOUBT_S

    def _resign_if_behind(self) -> None:
        step = self._next_step()
        now_s = time.monotonic()
        is_due = self._prices.now_ms() + 1e3 * RESIGN_LAG_S >= self._prices.closing_ms(step)
        if not (is_due and self._agreement.leads()) or now_s < self._resign_again_s:
            return
        own = self._own_report(step).state
        successors = self._readiness(step).successors(self._node)
        may_catch_up = own is FitState.FITTING and self._lag.seconds(now_s) < RESIGN_LAG_S
        if own is FitState.READY or may_catch_up or not successors:
            return
        self._resign_again_s = now_s + RESIGN_AGAIN_S
        problem = "is still running" if own is FitState.FITTING else "has failed"
        text = f"its fit {problem}, but {len(successors)} other nodes have the model"
        if self._trader.is_starting:
            text = f"its strategy is still starting, unlike on {len(successors)} other nodes"
        self._resigner.resign(successors, f"{text}; check this node and its host")

    # The followers' side

    @contextlib.contextmanager
    def keeping_model(self, step: int) -> Iterator[None]:
        """Postpone the next fit during the check of a live plan, which a single round may commit meanwhile."""
        if not self._is_on or not self._prices.is_live or self._state.is_decided(step):
            yield
            return
        self._checked_steps.append(step)
        try:
            yield
        finally:
            self._checked_steps.remove(step)
            self._update()

    def check_hold(self, step: int) -> Objection | None:
        """Return why the leader may not propose a held plan at `step`, or None if it may."""
        if not self._is_on:
            # A node whose strategy did not load can only hold, and the stops may need its signature.
            return Objection.UNCHECKED if self._trader.is_loaded else None
        if not self._prices.is_live:
            is_needed = self._outlook(step) is Outlook.FAILED or is_flattening(self._state)
            return None if is_needed or self._state.is_decided(step) else Objection.UNCHECKED
        if self._is_leader_overdue() and self._readiness(step).successors(self._agreement.leader):
            return Objection.OTHER_PLAN
        self._last_hold = (self._agreement.leader, max(step, self._last_hold[1]))
        return None

    def excuses_leader(self) -> bool:
        """Return whether the leader need not decide the due step yet."""
        return self.is_waiting() and not self._is_leader_overdue()

    def _is_leader_overdue(self) -> bool:
        self._update()
        return self._lag.seconds(time.monotonic()) >= GRACE_S
