"""The leader's main loop: resends the open orders that it inherits, and then runs trading cycles.

Start reading at `LeaderLoop.run`. Between two cycles, the loop uses four modules of this package:
`toggle_changes` applies an operator's toggles, `reports` commits the gateway's reports, `exits` closes positions
between two live bars, and `unattended` slows down a demonstration that nobody watches. After a change of leader or an
outage, `resending` gives the open orders to the gateway again. `stops` places stop orders, beside the loop.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace

from core.market.live.quiet_period import QUIET
from core.market.pace import seconds_per_step
from core.model.node_status import FOLLOWING, PAUSED, Duty, ExitObstacle, done
from core.model.records import CycleRecord, Severity, VenueState
from core.model.state.due_targets import LONG_BAR_MS
from core.model.state.entries import Withdrawal, encode_withdrawal
from core.model.state.open_orders import has_open_orders, open_ids, orders_under_way
from core.model.state.order_messages import OrdersPriced
from core.model.state.signed_changes import ConditionChange, ToggleChange, TradingState
from core.model.toggles import Consensus
from core.node.agreement import LeadershipLostError, RefusedError
from core.node.checkpoint import NodeCheckpoint
from core.node.context import NodeContext
from core.node.execution import GatewayAwayError, outage_cause
from core.node.failed_calls import CallPostponedError
from core.node.leader import unattended
from core.node.leader.cycle import CycleRunner
from core.node.leader.due_orders import DueSender
from core.node.leader.filler import filler_payload, is_checkpoint_near
from core.node.leader.pacer import Pacer
from core.node.leader.recorded_stops import RecordedStops
from core.node.leader.reports import REPORTS_INTERVAL_S, ReportCommitter
from core.node.leader.resending import Resender, decisions_to_resend
from core.node.leader.rest import Awaited, Rest
from core.node.leader.settlement import Settlement
from core.node.leader.slow_pace import SLOW_PACE_S, SlowPace
from core.node.leader.stops import LiveStops
from core.node.leader.toggle_changes import ToggleAnswer, ToggleChanges
from core.node.live.prices import StepMissedError
from core.node.opinions import OtherBarsError
from core.node.trading_parts import TradingParts, needs_lockstep
from core.session.process.process_care import essential
from core.session.process.waiting import wait_until
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.hangs.leader import LeaderHangs

CHECK_INTERVAL_S = 0.05
TROUBLE_AGAIN_S = 1.0
"""Delay before orders are sent again to a gateway that could not accept them."""
CONDITION_TIMEOUT_S = 5.0
LAP_END_TIMEOUT_S = 5.0
"""Longest wait for open orders before the recording restarts; without it a resting order could block forever."""
RETRY_STEP_S = 3.0
"""Pause before a long bar is tried again for which no quorum responded. Exits and toggles go first."""


class LeaderLoop:
    """Trades while its node is the leader. `run` ends only with LeadershipLostError or cancellation."""

    def __init__(
        self,
        context: NodeContext,
        *,
        parts: TradingParts,
        cycle: CycleRunner,
        checkpoint: NodeCheckpoint,
        on_cycle: Callable[[CycleRecord], None],
        slowdown: unattended.Slowdown,
    ) -> None:
        """`on_cycle` receives each cycle's record."""
        settings = context.settings
        self._settings = settings
        self._state = context.state
        self._orders = parts.orders
        self._agreement = parts.agreement
        self._prices = parts.prices
        self._single_round = parts.single_round
        self._condition = parts.condition
        self._fits = parts.fits
        self._cycle = cycle
        self._events = context.events
        self._on_cycle = on_cycle
        self._is_lockstep = needs_lockstep(settings, parts.prices)
        self._slowdown = slowdown
        self._pacer = Pacer(seconds_per_step(settings.pace))
        self._slow_pace = SlowPace(context.state, self._pacer)
        self._task: asyncio.Task[None] | None = None
        self._late_ms: float | None = None
        """How far the current cycle started behind the pace; None without a pace."""
        self.cycles_max = settings.cycles
        """Number of cycles after which trading stops; 0 means no limit. A client that has lost some cycle records
        raises the number with `Control.CYCLES`."""
        self.activity = FOLLOWING
        self._toggle_changes = ToggleChanges(
            context, agreement=parts.agreement, show_activity=self._show_activity, drain_orders=self._drain_orders
        )
        self._reports = ReportCommitter(context, parts)
        self._due = parts.due
        self._exits = DueSender(context, parts)
        self._resender = Resender(context, parts, checkpoint, show_activity=self._show_activity)
        self.hangs = LeaderHangs()
        self.is_in_cycle = False
        self._woken = parts.wakeup
        self._retry_step_s = 0.0
        self._coming: asyncio.Task[int] | None = None
        """Waits for the bars of the next live step, once nothing else keeps a cycle from starting."""
        self._must_resend = False
        """Whether the open orders must be resent as soon as the venue is connected."""
        self._live_stops = LiveStops(context, parts, reports=self._reports)
        self._recorded_stops = RecordedStops(context, parts, reports=self._reports)
        self._settlement = Settlement(
            context,
            parts.orders,
            reports=self._reports,
            stops=self._recorded_stops,
            resend_open_orders=self._resend_open_orders,
        )
        """Waits for the fills of earlier steps; used only in lockstep."""

    # Calls from the node's other components

    def wake(self) -> None:
        """End the loop's idle wait, because the log or something else that it acts on has changed."""
        self._woken.set()

    def exits_priced(self, response: OrdersPriced) -> None:
        self._exits.priced(response)
        self.wake()

    @property
    def exit_obstacles(self) -> dict[int, ExitObstacle]:
        """By instrument, what keeps a due order from being filled, if that is known."""
        if self.leads and self._orders.venue is not VenueState.CONNECTED:
            return {each.instrument: ExitObstacle.NO_VENUE for each in self._state.due_orders()}
        barred = set(self._state.due_orders()).difference(self._due.allowed())
        return self._exits.obstacles | {each.instrument: ExitObstacle.DAILY_LOSS for each in barred}

    async def change_toggles(self, change: ToggleChange) -> ToggleAnswer:
        """Queue an operator's signed toggle change, and wait until the next cycle boundary has applied it."""
        self.wake()
        return await self._toggle_changes.submit(change)

    async def change_condition(self, change: ConditionChange) -> str:
        """Apply an operator's signed condition between two cycles, and return the outcome in a sentence.

        Raises ValueError if the swarm refuses it, and NotLeadingError.
        """
        self.wake()
        answer = await self._toggle_changes.submit(change)
        if self._state.injected.signed_ns != change.signed_ns:
            raise ValueError(answer.text)
        check = self._condition
        if await wait_until(lambda: check.is_confirmed, CONDITION_TIMEOUT_S):
            return answer.text
        return f"{answer.text}, but trading waits: {check.problem or 'the gateway has not confirmed it yet'}"

    def venue_changed(self, state: VenueState) -> None:
        """Record the venue state that the gateway reported; UNKNOWN if the gateway itself is unreachable."""
        if state is self._orders.venue:
            return
        self._orders.venue = state
        self.wake()
        self._exits.start_over()
        self._condition.forget()
        if state is not VenueState.CONNECTED:
            self._orders.gateway_lost(outage_cause(state))

    @property
    def leads(self) -> bool:
        return self._task is not None

    @property
    def may_trade(self) -> bool:
        """Whether this node would run cycles if it led, once the gateway has confirmed any condition."""
        return self._reason_to_stop() is None and not (self.leads and self._resender.trouble)

    @property
    def captions(self) -> tuple[str, ...]:
        """Conditions of the cycles that the settings do not show."""
        return self._slowdown.captions

    def start(self) -> None:
        """Start leading. An unexpected error in a cycle ends the process."""
        if self._task is None or self._task.done():
            self._task = essential(self._lead())

    def stop(self) -> None:
        self.stand_down()
        if self._task is not None:
            self._task.cancel()
            self._task = None

    def restart(self, after_s: float) -> None:
        """Cancel whatever the loop awaits, and begin again as a new leader would, unless `stop` comes first."""
        self.stop()
        self._task = essential(self._lead(after_s))

    def stand_down(self) -> None:
        """Fail the queued toggle changes, so that clients resend them to the new leader."""
        self._toggle_changes.fail_all()

    def _show_activity(self, activity: str) -> None:
        self.activity = activity

    # The loop

    async def _lead(self, after_s: float = 0.0) -> None:
        """Call `run`, and again after each LeadershipLostError for as long as consensus names this node as leader."""
        if after_s:
            await asyncio.sleep(after_s)
        self._orders.fills.forget_failed_cycles()
        while True:
            try:
                await FLIGHT_RECORDER.leading(self.run())
            except LeadershipLostError as error:
                if not self._agreement.leads():
                    return
                self._events.add(
                    Severity.WARNING, f"this node is restarting its work as leader after an error: {error}"
                )
                await asyncio.sleep(0.05)
            except Exception as error:
                self._events.add(Severity.ERROR, f"the cycle failed: {type(error).__name__}: {error}")
                raise

    async def run(self) -> None:
        """Run trading cycles until cancelled or until the leadership is lost."""
        self._pacer.pause()
        try:
            await self._resend_open_orders()
            while True:
                step = await self._wait_for_step()
                self.is_in_cycle = True
                await self._trade(step)
                self.is_in_cycle = False
        finally:
            self.is_in_cycle = False
            self.activity = FOLLOWING
            self._live_stops.stop()
            self._exits.start_over()
            self.stand_down()

    async def _trade(self, step: int) -> None:
        """Run one cycle and publish its record, or recover from its failure."""
        if self._must_end_lap(step) or self._would_delay_reports():
            await self._drain_orders()
        if self._is_lockstep and self._cycle.analyses_slowly(self._state.toggles.dtw_kernel):
            await self._place_recorded_stops()
        try:
            if self._is_lockstep:
                cycle = self._cycle.run(step, self._state.toggles, settlement=self._settlement)
            elif self._prices.is_live and (self._settings.strategy or self._state.has_stops_within_bar):
                cycle = self._cycle.run(step, self._state.toggles, exits=self._exits)
            else:
                cycle = self._cycle.run(step, self._state.toggles)
            record = await self.hangs.watch(cycle, self._state.cycles_done + 1)
        except OtherBarsError as error:
            if self._prices.overruled(error.bars):
                self._events.add(Severity.WARNING, f"{error} than this node: using the other nodes' prices")
        except CallPostponedError as error:
            self._events.add(Severity.WARNING, str(error))
            self._retry_step_s = time.monotonic() + error.pause_s
        except StepMissedError as error:
            self._events.add(Severity.WARNING, str(error))
            if self._state.spec.step_ms >= LONG_BAR_MS:
                self._retry_step_s = time.monotonic() + RETRY_STEP_S
            if self._has_late_decisions():
                await self._resend_open_orders()
        except GatewayAwayError as error:
            self._events.add(Severity.WARNING, f"orders are in doubt: {error}")
            await self._resend_open_orders()
        except RefusedError as error:
            self._events.add(Severity.WARNING, f"restarting the cycle: {error}")
            await self._resend_open_orders()
        else:
            self.hangs.note_success()
            if self._late_ms is not None:
                record = replace(record, late_ms=self._late_ms)
            if self._state.is_decided(record.step):
                self._on_cycle(record)
            else:  # the commit decided nothing, so the step is traded again and its cycle is published then
                self._cycle.forget_last()
            await self._after_cycle()

    async def _after_cycle(self) -> None:
        """Make sure that every accepted order reaches the gateway, and that its reports come back."""
        awaits_journal = self._orders.awaits_journal  # if so, the confirmation will bring the reports
        must_resend = self._has_late_decisions()
        next_cycle_checks_journal = awaits_journal and self._goes_straight_on()
        if not next_cycle_checks_journal:
            try:
                await self._orders.journalled()
            except GatewayAwayError as error:
                self._events.add(Severity.WARNING, f"orders are in doubt: {error}")
                must_resend = True
        if not self._goes_straight_on():
            self._single_round.pause()
        if must_resend:
            await self._resend_open_orders()
        if awaits_journal or self._must_resend:
            return
        next_cycle_requests_reports = self._is_lockstep and self._settlement.will_ask()
        if not next_cycle_requests_reports:
            self._orders.request_reports(self._state.last_report)

    def _goes_straight_on(self) -> bool:
        """Return whether the next cycle starts without a pause."""
        if self._prices.is_live or self._slowdown.is_active or self._is_interrupted() or self._fits.waiting_activity():
            return False
        return self._pacer.due_s <= time.monotonic()

    def _is_interrupted(self) -> bool:
        """Return whether toggles must change, or trading must stop, before the next cycle."""
        return self._toggle_changes.are_pending or self._reason_to_rest() is not None

    def _has_late_decisions(self) -> bool:
        """Return whether an open decision was never sent to the gateway, such as a former leader's late commit."""
        names = open_ids(self._state).difference(self._state.stops.orders)
        is_late = not self._orders.given.issuperset(names)
        self._orders.given = names
        return is_late and not self._is_lockstep  # in lockstep they are sent with the rest of their step

    # Cycles that must start without open orders

    def _must_end_lap(self, step: int) -> bool:
        """Return whether a recording restarts before the log has the fills that closed all positions at its last step.

        Those positions would be valued at the first step's prices, and the limits would act on a false gain or loss.
        """
        if self._prices.is_live or self._is_lockstep:
            return False
        return has_open_orders(self._state) and self._cycle.begins_lap(step)

    def _would_delay_reports(self) -> bool:
        """Return whether the followers might replace this leader if the reports waited for the next batch."""
        return self._are_reports_watched() and self._cycle.analyses_slowly(self._state.toggles.dtw_kernel)

    def _are_reports_watched(self) -> bool:
        return has_open_orders(self._state) and self._state.toggles.consensus is Consensus.BFT

    async def _drain_orders(self) -> None:
        """Commit reports until every order has ended or is in doubt, for at most `LAP_END_TIMEOUT_S`."""
        self._cycle.forget_last()
        deadline = time.monotonic() + LAP_END_TIMEOUT_S
        while True:
            await self._reports.commit_all()
            if not orders_under_way(self._state) or time.monotonic() > deadline:
                return
            await asyncio.sleep(CHECK_INTERVAL_S)

    # Between two cycles

    async def _wait_for_step(self) -> int:
        """Do the work that is due until a cycle may start, and return that cycle's step."""
        try:
            while self._coming is None or not self._coming.done() or self._awaits_log() or self._exits.precedes_cycle:
                if self._must_resend and self._orders.venue is VenueState.CONNECTED:
                    await self._resend_open_orders()
                if self._coming is not None and (self._is_interrupted() or self._awaits_log()):
                    self._forget_coming_step()
                self._woken.clear()
                if await self._toggle_changes.apply():
                    self._cycle.forget_last()
                rest = self._reason_to_wait()
                if rest is not None:
                    self._begin_rest(rest)
                    await self._do_due_work(rest.awaited)
                    await self._woken.sleep(self._longest_sleep_s(rest.awaited))
                    continue
                await self._keep_pace()
                self._plan_slowdown()
                if not self._prices.is_live:
                    return await self._prices.next_step()
                self._coming = asyncio.create_task(self._coming_step())
                self._coming.add_done_callback(lambda _: self.wake())
            return self._coming.result()
        finally:
            self._forget_coming_step()

    def _reason_to_wait(self) -> Rest | None:
        """Return why no cycle may start now. This neither waits nor sends anything."""
        if rest := self._reason_to_rest():
            return rest
        if self._must_resend:
            return Rest(Awaited.GATEWAY, f"{Duty.RECONCILING} orders")
        if self._awaits_log():
            return Rest(Awaited.LOG, f"{Duty.RECONCILING} orders")
        if self._coming is not None:
            return Rest(Awaited.BAR, self._fits.waiting_activity() or f"{Duty.LEADING}, live")
        if not self._prices.is_live and (activity := self._fits.waiting_activity()):
            return Rest(Awaited.FIT, activity)
        if self._slow_pace.must_wait():
            return Rest(Awaited.PACE, f"{Duty.LEADING}, pace {self._settings.pace}")
        if self._slowdown.must_pause():
            return Rest(Awaited.MONITOR, unattended.ACTIVITY)
        return None

    def _awaits_log(self) -> bool:
        return self._agreement.has_entries_under_way

    def _reason_to_stop(self) -> Rest | None:
        """Return a reason not to trade that the followers know too."""
        if 0 < self.cycles_max <= self._state.cycles_done:
            return Rest(Awaited.PERMISSION, done(self.cycles_max))
        if self._state.trading is TradingState.HALTED:
            return Rest(Awaited.PERMISSION, f"halted: {self._state.trading_reason}")
        if self._orders.venue is not VenueState.CONNECTED:
            return Rest(Awaited.GATEWAY, f"{PAUSED}: {outage_cause(self._orders.venue)}")
        return None

    def _reason_to_rest(self) -> Rest | None:
        """Return why trading has stopped, whatever the schedule."""
        if rest := self._reason_to_stop():
            return rest
        if trouble := self._resender.trouble:
            return Rest(Awaited.GATEWAY, f"{PAUSED}: the gateway is not accepting orders: {trouble}")
        if not self._condition.is_confirmed:
            return Rest(Awaited.PERMISSION, self._condition.activity)
        return None

    def _begin_rest(self, rest: Rest) -> None:
        self.activity = rest.activity
        self._cycle.forget_last()
        if rest.awaited not in (Awaited.PACE, Awaited.BAR):
            self._pacer.pause()
        if rest.awaited is Awaited.GATEWAY:
            self._must_resend = True

    async def _do_due_work(self, awaited: Awaited) -> None:
        """Perform the duties that do not wait for a cycle."""
        if self._orders.venue is VenueState.CONNECTED:
            self._condition.request()
        await self._commit_reports(awaited)
        if awaited not in (Awaited.GATEWAY, Awaited.LOG):
            if self._prices.is_live:
                await self._send_exits()
            else:
                await self._place_recorded_stops()
        while self._has_time_for_checkpoint():
            await self._agreement.commit(filler_payload(self._state))

    async def _commit_reports(self, awaited: Awaited) -> None:
        if awaited is Awaited.MONITOR:
            if self._are_reports_watched():
                await self._reports.poll()
        elif awaited is Awaited.PACE or not has_open_orders(self._state):
            await self._reports.poll()
        else:
            await self._reports.commit_all()
            if awaited is Awaited.BAR:  # The next decisions should take these fills into account.
                self._cycle.learn()

    def _longest_sleep_s(self, awaited: Awaited) -> float:
        """Return the time until more work is due, unless `wake` is called first."""
        if self._orders.venue is not VenueState.CONNECTED:
            return REPORTS_INTERVAL_S
        match awaited:
            case Awaited.GATEWAY:
                return CHECK_INTERVAL_S
            case Awaited.LOG:
                return REPORTS_INTERVAL_S
            case Awaited.MONITOR:
                return unattended.CHECK_INTERVAL_S
            case Awaited.PACE:
                return min(SLOW_PACE_S / 2, self._exits.pause_s)
            case Awaited.BAR:
                is_busy = has_open_orders(self._state) or self._is_checkpoint_near()
            case Awaited.PERMISSION | Awaited.FIT:
                is_busy = not self._condition.is_confirmed or bool(orders_under_way(self._state))
        return min(CHECK_INTERVAL_S if is_busy else REPORTS_INTERVAL_S, self._exits.pause_s)

    def _forget_coming_step(self) -> None:
        if self._coming is not None:
            self._coming.cancel()
            self._coming = None
            self.wake()

    async def _coming_step(self) -> int:
        if (pause_s := self._retry_step_s - time.monotonic()) > 0:
            await asyncio.sleep(pause_s)
        return await self._fits.next_live_step()

    async def _send_exits(self) -> None:
        """Advance the exits that must not wait for the next bar."""
        if not self._state.spec.is_live or self._orders.venue is not VenueState.CONNECTED:
            return
        try:
            # A former leader's late commit would block its instruments' exits until the next cycle.
            if not self._has_late_decisions() and not await self._reopen_unjudged():
                await self._exits.advance()
                return
        except (GatewayAwayError, RefusedError) as error:
            self._events.add(Severity.WARNING, f"closing positions was interrupted, and will be tried again: {error}")
        await self._resend_open_orders()

    async def _reopen_unjudged(self) -> bool:
        """Withdraw the decisions whose opinions are lost, and return whether there were any.

        The loop then starts over, and so decides them again in an ordinary round.
        """
        state = self._state
        step = int(state.decided_step.max())
        if state.toggles.consensus is Consensus.BFT or not state.due_targets.unjudged(step, state.portfolio):
            return False
        await self._reports.commit_all()  # This node may still have the opinions.
        instruments = state.due_targets.unjudged(step, state.portfolio)
        if instruments:
            epoch, term = self._agreement.place()
            await self._agreement.commit(encode_withdrawal(Withdrawal(epoch, term, step, tuple(instruments))))
        return bool(instruments)

    async def _place_recorded_stops(self) -> None:
        """Place a recording's stops now, because the next cycle will not do so soon."""
        if not self._is_lockstep or not self._state.has_stops_within_bar:
            return
        if self._orders.venue is not VenueState.CONNECTED:
            return
        try:
            await self._settlement.settle_orders(self._state.cycles_done)
            await self._recorded_stops.place()
        except (GatewayAwayError, RefusedError) as error:
            self._events.add(Severity.WARNING, f"placing stops was interrupted, and will be tried again: {error}")
            await self._resend_open_orders()

    def _is_checkpoint_near(self) -> bool:
        return is_checkpoint_near(self._state, self._settings.checkpoint_interval_entries)

    def _has_time_for_checkpoint(self) -> bool:
        """Return whether to bring a checkpoint forward now, so that the next live cycle need not wait for it."""
        awaits_bar = self._coming is not None and not self._coming.done()
        return awaits_bar and self._is_checkpoint_near() and not QUIET.left_s()

    def _plan_slowdown(self) -> None:
        self._slowdown.plan_next_pause()
        if self._slowdown.is_active:
            self.activity = unattended.ACTIVITY

    async def _keep_pace(self) -> None:
        """Wait until the setting `pace` allows the next cycle, which is at most `SLOW_PACE_S` away."""
        if not self._pacer.interval_s:
            self.activity = Duty.LEADING.value
            return
        self.activity = f"{Duty.LEADING}, pace {self._settings.pace}"
        ready_s = time.monotonic()
        pause_s = self._pacer.due_s - ready_s
        if pause_s > 0:
            self._cycle.forget_last()
            await asyncio.sleep(pause_s)
        late_s = self._pacer.start_cycle(ready_s, time.monotonic())
        if not self._prices.is_live:  # a live cycle is due when its bar closes
            self._late_ms = 1e3 * late_s

    # Resending the open orders

    async def _resend_open_orders(self) -> None:
        """Commit all outstanding reports, then resend every accepted decision whose order is still open.

        This runs after a change of leader, or an outage of the gateway or the venue. The gateway never sends an order
        twice. While the venue is away, the work is left to `_wait_for_step`.
        """
        self._cycle.forget_last()
        self._forget_coming_step()
        self._must_resend = self._orders.venue is not VenueState.CONNECTED
        if self._must_resend:
            return
        self.activity = f"{Duty.RECONCILING} orders"
        self._orders.start_over()
        await self._single_round.start_over()  # first, so that the opinions precede any veto in the log
        await self._reports.commit_all()
        if self._prices.is_live:
            self._live_stops.start()
        await self._resender.wait_for_proofs()
        self._orders.given = open_ids(self._state)
        decisions = decisions_to_resend(self._state, is_lockstep=self._is_lockstep)
        if decisions:
            try:
                await self._resender.send(decisions)
            except GatewayAwayError as error:
                await self._handle_failed_resend(error)
                return
            await self._reports.commit_all()
        self._resender.note_success()

    async def _handle_failed_resend(self, error: GatewayAwayError) -> None:
        """Warn of the failure, and pause trading if the gateway is reachable but cannot accept orders."""
        self._resender.note_failure(error)
        rest = self._reason_to_rest()
        if self._resender.trouble and rest is not None:
            self.activity = rest.activity
            await asyncio.sleep(TROUBLE_AGAIN_S)
