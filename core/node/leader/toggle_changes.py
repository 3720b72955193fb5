"""Queues changes of the toggles and of the condition on the leader, and commits them between two cycles."""

from __future__ import annotations

import asyncio
import time
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from core.model.node_status import Duty
from core.model.records import Severity
from core.model.state.entries import (
    encode_condition_change,
    encode_toggle_change,
)
from core.model.state.signed_changes import CONSENSUS_OF, ConditionChange, ToggleChange
from core.model.toggles import differences, in_words
from core.node.agreement import Agreement, RefusedError
from core.node.context import NodeContext

CHANGES_QUEUED_MAX = 64
SWITCH_TIMEOUT_S = 10.0


@dataclass(frozen=True, slots=True)
class ToggleAnswer:
    """The outcome of a toggle change, with a sentence for the user."""

    text: str
    stale: bool = False
    """Whether the change was signed for an epoch that has ended. The operator must then sign the change again."""


class NotLeadingError(RuntimeError):
    """This node lost the leadership during a toggle change, which may have been committed. Retry at the new leader."""


class ToggleChanges:
    """The toggle changes that wait for the next cycle boundary."""

    def __init__(
        self,
        context: NodeContext,
        agreement: Agreement,
        show_activity: Callable[[str], None],
        drain_orders: Callable[[], Awaitable[None]],
    ) -> None:
        """`drain_orders` waits until the orders of earlier cycles have ended."""
        self._drain_orders = drain_orders
        self._state = context.state
        self._agreement = agreement
        self._events = context.events
        self._show_activity = show_activity
        self._queue: deque[tuple[ToggleChange | ConditionChange, asyncio.Future[ToggleAnswer]]] = deque()

    @property
    def are_pending(self) -> bool:
        """Whether a change is queued, or the log orders a switch of the consensus mode."""
        return bool(self._queue) or self._state.switch_order is not None

    async def submit(self, change: ToggleChange | ConditionChange) -> ToggleAnswer:
        """Queue `change`, and wait until `apply` has handled it. Raises NotLeadingError."""
        if len(self._queue) >= CHANGES_QUEUED_MAX:
            return ToggleAnswer(f"{CHANGES_QUEUED_MAX} toggle changes are already queued")
        future: asyncio.Future[ToggleAnswer] = asyncio.get_running_loop().create_future()
        self._queue.append((change, future))
        return await future

    async def apply(self) -> bool:
        """Commit queued toggle changes and perform any requested consensus switch. Return whether there was work."""
        if not self.are_pending:
            return False
        await self._switch_consensus()
        while self._queue:
            change, future = self._queue.popleft()
            answer: ToggleAnswer | None = None
            try:
                if isinstance(change, ConditionChange):
                    answer = await self._commit_condition(change)
                else:
                    answer = await self._commit(change)
            finally:
                _resolve(future, answer)
        return True

    async def _commit_condition(self, change: ConditionChange) -> ToggleAnswer:
        """Commit `change` unless another leader already has. Earlier orders first end under the old condition."""
        text = f"the condition is now {change.condition.description}"
        if self._state.injected.signed_ns == change.signed_ns:
            return ToggleAnswer(text)
        self._show_activity(f"{Duty.SWITCHING} the condition to {change.condition}")
        await self._drain_orders()
        try:
            applied = await self._agreement.commit(encode_condition_change(change))
        except RefusedError as error:
            return ToggleAnswer(str(error))
        if self._state.injected.signed_ns != change.signed_ns:
            return ToggleAnswer(applied.problem)
        self._events.add(Severity.INFO, text)
        return ToggleAnswer(text)

    async def _commit(self, change: ToggleChange) -> ToggleAnswer:
        """Commit `change` unless another leader already has, and switch the consensus mode if necessary."""
        state = self._state
        before = state.toggles
        if state.toggles_signed_ns != change.signed_ns:
            try:
                applied = await self._agreement.commit(encode_toggle_change(change))
            except RefusedError as error:
                return ToggleAnswer(f"refused: {error}")
            if state.toggles_signed_ns != change.signed_ns:
                return ToggleAnswer(f"refused: {applied.problem}; press the key again", applied.stale)
        await self._switch_consensus()
        if state.toggles == change.toggles:
            # What changed comes first, because a narrow screen cuts off the end.
            changed = differences(state.toggles, before)
            if len(changed) == 1:
                return ToggleAnswer(f"now {changed[0]}")
            return ToggleAnswer(f"now {in_words(state.toggles)}")
        if state.switch_order is not None:
            return ToggleAnswer(f"consensus is still {state.toggles.consensus}; the switch is in progress")
        text = (
            f"consensus stays {state.toggles.consensus}: another epoch began before the switch; request the switch "
            "again"
        )
        return ToggleAnswer(text, stale=True)

    def fail_all(self) -> None:
        """Fail the queued toggle changes, so that clients resend them to the new leader. No change applies twice."""
        while self._queue:
            _, future = self._queue.popleft()
            _resolve(future, None)

    async def _switch_consensus(self) -> None:
        """Perform the consensus switch that an operator ordered in the log, if any, and wait for the new epoch."""
        order = self._state.switch_order
        if order is None:
            return
        wanted = CONSENSUS_OF[order.mode]
        self._show_activity(f"{Duty.SWITCHING} consensus to {wanted}")
        self._agreement.shell.switch_mode(order)
        deadline = time.monotonic() + SWITCH_TIMEOUT_S
        while self._state.switch_order == order:
            if time.monotonic() > deadline:
                self._events.add(
                    Severity.ERROR, f"the consensus mode did not switch within {SWITCH_TIMEOUT_S:g} s; still trying"
                )
                return
            await asyncio.sleep(0.002)


def _resolve(future: asyncio.Future[ToggleAnswer], answer: ToggleAnswer | None) -> None:
    """Resolve `future` with `answer`, or fail it with NotLeadingError if `answer` is None."""
    if future.done():
        return
    if answer is None:
        future.set_exception(NotLeadingError("another node became leader"))
    else:
        future.set_result(answer)
