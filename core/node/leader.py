"""The leader's main loop: takes over, runs trading cycles, applies toggles and reconciles with the gateway."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

from core.market.live.quiet_period import QUIET
from core.market.pace import parse_pace
from core.model.node_status import Duty, done
from core.model.records import CycleRecord, Severity, VenueState
from core.model.rules import RULES_OF_SINGLE_ROUND
from core.model.toggles import Toggles, differences, in_words
from core.node.agreement import Agreement, LeadershipLostError, RefusedError
from core.node.checkpoint import NodeCheckpoint
from core.node.cycle import Cycle
from core.node.execution import Fence, GatewayAwayError, GatewayTroubleError, OrderFlow
from core.node.live_prices import StepMissedError
from core.node.lockstep.settlement import Settlement
from core.node.opinions import OtherBarsError
from core.node.optimistic.single_round import SingleRound
from core.node.prices import Prices
from core.runtime.process_care import essential
from core.runtime.settings import Settings
from core.state.entries import LateOpinions, ReportBatch, encode_late_opinions, encode_reports, encode_toggle_change
from core.state.machine import SwarmState
from core.state.signed_changes import CONSENSUS_OF, ToggleChange, TradingState
from core.state.snapshot import is_proven
from core.tracing.causes.flight_recorder import FLIGHT_RECORDER

CHANGES_QUEUED_MAX = 64
CHECK_INTERVAL_S = 0.05
REPORTS_TIMEOUT_S = 2.0
REPORTS_INTERVAL_S = 1.0
"""Interval between requests for reports while no cycle runs. The account can change without an order."""
TROUBLE_AGAIN_S = 1.0
"""Delay before orders are sent again to a gateway that could not accept them."""
SWITCH_TIMEOUT_S = 10.0
PROOFS_TIMEOUT_S = 5.0
LAP_END_TIMEOUT_S = 5.0
"""Longest wait for open orders before the recording restarts; without it a resting order could block forever."""
BATCHED_ENTRIES = 6
"""Log entries that a cycle with batching may take: its batches, reports and late opinions."""
NO_PART = 0xFFFF


@dataclass(frozen=True, slots=True)
class ToggleAnswer:
    """The outcome of a toggle change, with a sentence for the user."""

    text: str
    stale: bool = False
    """Whether the change was signed for an epoch that has ended. The operator must then sign the change again."""


class _Rest(NamedTuple):
    """The reason why the leader runs no cycles."""

    activity: str
    """The reason as monitors show it."""
    is_outage: bool = False
    """Whether the gateway or the venue cannot take orders. Orders are reconciled after an outage."""


class NotLeadingError(RuntimeError):
    """This node lost the leadership during a toggle change, which may have been committed. Retry at the new leader."""


class Leader:
    """Trades while its node is the leader. `run` ends only with LeadershipLostError or cancellation."""

    def __init__(
        self,
        settings: Settings,
        state: SwarmState,
        cycle: Cycle,
        orders: OrderFlow,
        agreement: Agreement,
        checkpoint: NodeCheckpoint,
        event: Callable[[Severity, str], None],
        on_cycle: Callable[[CycleRecord], None],
        prices: Prices | None = None,
        single_round: SingleRound | None = None,
    ) -> None:
        """`prices` paces the cycles on a live market; a recording needs none."""
        self._prices = prices or Prices(state)
        self._single_round = single_round
        self._settings = settings
        self._state = state
        self._cycle = cycle
        self._orders = orders
        self._agreement = agreement
        self._checkpoint = checkpoint
        self._event = event
        self._on_cycle = on_cycle
        self._pace = parse_pace(settings.pace)
        self._asked: deque[tuple[ToggleChange, asyncio.Future[ToggleAnswer]]] = deque()
        """Toggle changes that wait for the next cycle boundary."""
        self._task: asyncio.Task[None] | None = None
        self._next_start = 0.0
        self._next_request_s = 0.0
        self.cycles_max = settings.cycles
        """Number of cycles after which trading stops; 0 means no limit. A client that has lost some cycle records
        raises the number with `Control.CYCLES`."""
        self.venue = VenueState.UNKNOWN
        self.activity = "following"
        self._trouble = ""
        """Why the gateway cannot accept orders, or empty. Trading pauses meanwhile, to avoid orders at stale prices."""
        self._settlement: Settlement | None = None
        """Waits for each step's fills before the next step. Set only for a user's strategy on a recording, whose trades
        must not depend on timing."""
        if settings.strategy and not self._prices.is_live:
            patience_s = settings.gateway_drain_s
            self._settlement = Settlement(state, orders, self._book_reports, self._reconcile, event, patience_s)
            cycle.settle = self._settlement.settle

    async def change_toggles(self, change: ToggleChange) -> ToggleAnswer:
        """Queue an operator's signed toggle change, and wait until the next cycle boundary has applied it."""
        if len(self._asked) >= CHANGES_QUEUED_MAX:
            return ToggleAnswer(f"{CHANGES_QUEUED_MAX} toggle changes are already queued")
        future: asyncio.Future[ToggleAnswer] = asyncio.get_running_loop().create_future()
        self._asked.append((change, future))
        return await future

    def venue_changed(self, state: VenueState) -> None:
        """Record the venue state that the gateway reported; UNKNOWN if the gateway itself is unreachable."""
        if state is self.venue:
            return
        self.venue = state
        if state is not VenueState.CONNECTED:
            self._orders.gateway_lost(f"venue is {state.value}")

    @property
    def leads(self) -> bool:
        return self._task is not None

    @property
    def captions(self) -> tuple[str, ...]:
        """Conditions of the cycles that the settings do not show."""
        return ()

    def start(self) -> None:
        """Start leading. An unexpected error in a cycle ends the process."""
        if self._task is None or self._task.done():
            self._task = essential(self._lead())

    def stop(self) -> None:
        self.stand_down()
        if self._task is not None:
            self._task.cancel()
            self._task = None

    async def _lead(self) -> None:
        while True:
            try:
                await FLIGHT_RECORDER.leading(self.run())
            except LeadershipLostError as error:
                if not self._agreement.leads():
                    return
                self._event(Severity.WARNING, f"this node is restarting its work as leader after an error: {error}")
                await asyncio.sleep(0.05)
            except asyncio.CancelledError:
                raise
            except Exception as error:
                self._event(Severity.ERROR, f"the cycle failed: {type(error).__name__}: {error}")
                raise

    async def run(self) -> None:
        """Run trading cycles until cancelled or until the leadership is lost."""
        try:
            await self._reconcile()
            while True:
                await self._between_cycles()
                step = await (self._next_live_step() if self._prices.is_live else self._prices.next_step())
                if step is not None:
                    await self._trade(step)
        finally:
            self.activity = "following"
            self.stand_down()

    async def _trade(self, step: int) -> None:
        """Run one cycle and publish its record, or recover from its failure."""
        if self._must_end_lap(step):
            await self._end_lap()
        try:
            record = await self._cycle.run(step, self._state.toggles)
        except OtherBarsError as error:
            if self._prices.overruled(error.bars):
                self._event(Severity.WARNING, f"{error} than this node: using the other nodes' prices")
        except StepMissedError as error:
            self._event(Severity.WARNING, str(error))
            if self._has_late_decisions():
                await self._reconcile()
        except (GatewayAwayError, RefusedError) as error:
            what = "orders are in doubt" if isinstance(error, GatewayAwayError) else "restarting the cycle"
            self._event(Severity.WARNING, f"{what}: {error}")
            await self._reconcile()
        else:
            if self._state.is_decided(record.step):
                self._on_cycle(record)
            else:  # the commit decided nothing, so the step is traded again and its cycle is published then
                self._cycle.forget_last()
            await self._after_cycle()

    async def _after_cycle(self) -> None:
        """Make sure that every accepted order reaches the gateway, and that its reports come back."""
        orders, has_asked = self._orders, self._orders.awaits_journal
        is_complete = not self._has_late_decisions()
        if not (has_asked and self._goes_straight_on()):  # otherwise the next cycle checks before it sends orders
            try:
                await orders.journalled()
            except GatewayAwayError as error:
                self._event(Severity.WARNING, f"orders are in doubt: {error}")
                is_complete = False
        if self._single_round is not None and not self._goes_straight_on():
            self._single_round.pause()
        if not is_complete:
            await self._reconcile()
        if not has_asked and (self._settlement is None or not self._settlement.will_ask()):
            orders.request_reports(self._state.last_report)

    def _goes_straight_on(self) -> bool:
        """Return whether the next cycle starts without a pause."""
        return not self._prices.is_live and not self._is_interrupted() and self._next_start <= time.monotonic()

    def _is_interrupted(self) -> bool:
        """Return whether toggles must change, or trading must stop, before the next cycle."""
        return bool(self._asked) or self._state.switch_order is not None or self._rest() is not None

    def _has_late_decisions(self) -> bool:
        """Return whether an open decision was never sent to the gateway, such as a former leader's late commit."""
        given, names = self._orders.given, self._state.open_decisions.keys()
        is_late = not given.issuperset(names)
        self._orders.given = set(names)
        return is_late and self._settlement is None  # `Settlement` sends them with the rest of their step

    def _must_end_lap(self, step: int) -> bool:
        if self._prices.is_live or self._settlement is not None:
            return False
        return bool(self._state.open_decisions) and self._cycle.begins_lap(step)

    async def _end_lap(self) -> None:
        """Before a recorded market restarts, commit the fills that closed all positions at its last step.

        Otherwise those positions would be valued at the first step's prices, and the limits would act on a false gain
        or loss.
        """
        self._cycle.forget_last()
        deadline = time.monotonic() + LAP_END_TIMEOUT_S
        while True:
            await self._commit_reports()
            if not self._state.open_decisions or time.monotonic() > deadline:
                return
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _next_live_step(self) -> int | None:
        """Wait for the next live step and return it. Return None early if toggles must change or trading must pause."""
        self.activity = f"{Duty.LEADING}, live"
        self._cycle.forget_last()
        coming = asyncio.ensure_future(self._prices.next_step())
        try:
            while not coming.done():
                if self._is_interrupted():
                    return None
                if self._state.open_decisions:  # the next decisions should take these fills into account
                    await self._commit_reports()
                    self._cycle.learn()
                else:
                    await self._poll_reports()
                while self._is_checkpoint_near() and not (coming.done() or QUIET.left_s()):
                    await self._commit_filler()
                await asyncio.wait({coming}, timeout=CHECK_INTERVAL_S)
            return coming.result()
        finally:
            coming.cancel()

    def _is_checkpoint_near(self) -> bool:
        """Return whether the next cycle could reach a checkpoint's log index, and so wait for the checkpoint."""
        interval, state = self._settings.checkpoint_interval_entries, self._state
        if not interval or state.rules < RULES_OF_SINGLE_ROUND:
            return False
        entries = BATCHED_ENTRIES + (0 if state.toggles.batching else len(state.spec.symbols))
        return 0 < -state.applied_index % interval <= min(entries, interval // 4)

    async def _commit_filler(self) -> None:
        """Commit an entry that changes nothing: no opinions, on a payload that does not exist."""
        nothing = LateOpinions(self._state.applied_index, NO_PART, ())
        await self._agreement.commit(encode_late_opinions(nothing, self._state.toggles.serialization))

    async def _between_cycles(self) -> None:
        """Apply toggle changes, wait while trading is paused (with the reason in `activity`), and keep the pace."""
        waited = False
        while True:
            if await self._apply_changes():
                waited = True
            if (rest := self._rest()) is None:
                break
            self.activity = rest.activity
            waited = True
            if self._state.open_decisions and self.venue is VenueState.CONNECTED:
                await self._commit_reports()
            else:
                await self._poll_reports()
            await asyncio.sleep(CHECK_INTERVAL_S)
            if rest.is_outage and self.venue is VenueState.CONNECTED:
                await self._reconcile()
        pause_s = self._next_start - time.monotonic()
        self.activity = (
            f"{Duty.LEADING}, pace {self._settings.pace}" if self._pace.seconds_per_step else Duty.LEADING.value
        )
        if pause_s > 0:
            await asyncio.sleep(pause_s)
            waited = True
        self._next_start = max(self._next_start, time.monotonic() - 1.0) + self._pace.seconds_per_step
        if waited:
            self._cycle.forget_last()

    def _is_done(self) -> bool:
        return 0 < self.cycles_max <= self._state.cycles_done

    def _rest(self) -> _Rest | None:
        if self._is_done():
            return _Rest(done(self.cycles_max))
        if self._state.trading is TradingState.HALTED:
            return _Rest(f"halted: {self._state.trading_reason}")
        if self.venue is VenueState.UNKNOWN:
            return _Rest("paused: the gateway is unreachable", is_outage=True)
        if self.venue is not VenueState.CONNECTED:
            return _Rest(f"paused: venue is {self.venue.value}", is_outage=True)
        if self._trouble:
            return _Rest(f"paused: the gateway is not accepting orders: {self._trouble}", is_outage=True)
        return None

    async def _apply_changes(self) -> bool:
        """Commit queued toggle changes and perform any requested consensus switch. Return whether there was work."""
        if not self._asked and self._state.switch_order is None:
            return False
        await self._follow_order()
        while self._asked:
            change, future = self._asked.popleft()
            answer: ToggleAnswer | None = None
            try:
                answer = await self._carry_out(change)
            finally:
                _tell(future, answer)
        return True

    async def _carry_out(self, change: ToggleChange) -> ToggleAnswer:
        """Commit `change` unless another leader already has, and switch the consensus mode if the change requires
        it."""
        state, before = self._state, self._state.toggles
        if state.toggles_signed_ns != change.signed_ns:
            try:
                applied = await self._agreement.commit(encode_toggle_change(change))
            except RefusedError as error:
                return ToggleAnswer(f"refused: {error}")
            if state.toggles_signed_ns != change.signed_ns:
                return ToggleAnswer(f"refused: {applied.problem}; press the key again", applied.stale)
        await self._follow_order()
        if state.toggles == change.toggles:
            # What changed comes first, because a narrow screen cuts off the end.
            changed = differences(state.toggles, before)
            return ToggleAnswer(f"now {changed[0] if len(changed) == 1 else in_words(state.toggles)}")
        if state.switch_order is not None:
            return ToggleAnswer(f"consensus is still {state.toggles.consensus}; the switch is in progress")
        text = (
            f"consensus stays {state.toggles.consensus}: another epoch began before the switch; request the switch "
            "again"
        )
        return ToggleAnswer(text, stale=True)

    def stand_down(self) -> None:
        """Fail the queued toggle changes, so that clients resend them to the new leader. No change applies twice."""
        while self._asked:
            _tell(self._asked.popleft()[1], None)

    async def _follow_order(self) -> None:
        """Perform the consensus switch that an operator ordered in the log, if any, and wait for the new epoch."""
        order = self._state.switch_order
        if order is None:
            return
        wanted = CONSENSUS_OF[order.mode]
        self.activity = f"{Duty.SWITCHING} consensus to {wanted}"
        self._agreement.shell.switch_mode(order)
        deadline = time.monotonic() + SWITCH_TIMEOUT_S
        while self._state.switch_order == order:
            if time.monotonic() > deadline:
                self._event(
                    Severity.ERROR, f"the consensus mode did not switch within {SWITCH_TIMEOUT_S:g} s; still trying"
                )
                return
            await asyncio.sleep(0.002)

    async def _reconcile(self) -> None:
        """Commit all outstanding reports, then resend every accepted decision whose order is still open.

        This runs after a takeover and after an outage of the gateway or the venue. The gateway never sends an order
        twice.
        """
        self._cycle.forget_last()
        while self.venue is not VenueState.CONNECTED and (rest := self._rest()):
            self.activity = rest.activity
            if self._is_done():
                return
            await self._apply_changes()
            await asyncio.sleep(CHECK_INTERVAL_S)
        self.activity = f"{Duty.RECONCILING} orders"
        self._orders.start_over(lambda: self._state.last_report)
        if self._single_round is not None:
            await self._single_round.start_over()  # first, so that the opinions precede any veto in the log
        await self._commit_reports()
        await self._wait_for_proofs()
        self._orders.given = set(self._state.open_decisions)
        in_doubt = self._state.generations.in_doubt  # the gateway asks the venue about these
        orphans = [each for name, each in self._state.open_decisions.items() if name not in in_doubt]
        orphans = [each for each in orphans if is_proven(each.committed)]
        if self._settlement is not None and self._state.trading is not TradingState.HALTED:
            # Hold back the orders of a partly decided step: their fills would influence its remaining decisions.
            orphans = [each for each in orphans if self._state.is_decided(each.step)]
        if orphans:
            epoch, term = self._agreement.place()
            if not self._trouble:
                self._event(
                    Severity.INFO,
                    f"{len(orphans)} earlier decisions have no order result yet; sending them to the gateway",
                )
            one_by_one = Toggles()
            try:
                await self._orders.execute(orphans, one_by_one, 1, Fence(epoch, term))
            except GatewayAwayError as error:
                before, self._trouble = self._trouble, str(error) if isinstance(error, GatewayTroubleError) else ""
                if not self._trouble or self._trouble != before:
                    self._event(Severity.WARNING, f"the status of some orders is still unknown: {error}")
                if self._trouble and (rest := self._rest()):
                    self.activity = rest.activity
                    await asyncio.sleep(TROUBLE_AGAIN_S)
                return
            await self._commit_reports()
        self._trouble = ""

    async def _wait_for_proofs(self) -> None:
        """Wait for peers to send the certificates of open decisions, which a peer's snapshot does not include."""
        deadline = time.monotonic() + PROOFS_TIMEOUT_S
        while missing := self._checkpoint.entries_unproven:
            self.activity = f"waiting for the proofs of {missing} entries"
            if time.monotonic() > deadline:
                text = f"no peer sent the proofs of {missing} entries: their orders are not sent to the gateway"
                self._event(Severity.ERROR, text)
                return
            await asyncio.sleep(CHECK_INTERVAL_S)

    async def _book_reports(self) -> None:
        if self.venue is not VenueState.CONNECTED:
            raise GatewayAwayError(f"venue is {self.venue.value}")
        await self._commit_reports(once=True)

    async def _poll_reports(self) -> None:
        """Commit the reports that have arrived, and request more now and then. Never wait for the gateway."""
        if self.venue is not VenueState.CONNECTED:
            return
        if (batch := self._orders.take_reports(self._state.last_report)) is not None:
            await self._commit_batch(batch)
        if time.monotonic() >= self._next_request_s and not QUIET.left_s():
            self._next_request_s = time.monotonic() + REPORTS_INTERVAL_S
            self._orders.request_reports(self._state.last_report)

    async def _commit_reports(self, *, once: bool = False) -> None:
        while self.venue is VenueState.CONNECTED:
            batch = self._orders.take_reports(self._state.last_report)
            if batch is None:
                if not self._orders.request_reports(self._state.last_report):
                    raise LeadershipLostError("the gateway cannot be reached")
                try:
                    async with asyncio.timeout(REPORTS_TIMEOUT_S):
                        await self._orders.reports_arrived.wait()
                except TimeoutError:
                    self._event(Severity.WARNING, "the gateway sent no order reports in time; retrying")
                    continue
                batch = self._orders.take_reports(self._state.last_report)
            await self._commit_batch(batch)
            if once or batch is None:
                return

    async def _commit_batch(self, batch: ReportBatch | None) -> None:
        """Commit `batch`, after any opinions that the log still lacks."""
        payloads = [] if self._single_round is None else self._single_round.take_unlogged()
        if batch is not None:
            payloads.append(encode_reports(batch, self._state.toggles.serialization))
        try:
            if len(payloads) > 1:
                await self._agreement.agree(payloads, None)
            elif payloads:
                await self._agreement.commit(payloads[0])
        except RefusedError as error:
            text = f"the gateway's reports were rejected, retrying: {error}; check that its key matches the roster"
            self._event(Severity.ERROR, text)
            await asyncio.sleep(REPORTS_TIMEOUT_S)


def _tell(future: asyncio.Future[ToggleAnswer], answer: ToggleAnswer | None) -> None:
    """Resolve `future` with `answer`, or fail it with NotLeadingError if `answer` is None."""
    if future.done():
        return
    if answer is None:
        future.set_exception(NotLeadingError("another node became leader"))
    else:
        future.set_result(answer)
