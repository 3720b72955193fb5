"""A node that, whenever it leads, changes, drops, repeats, reorders or delays whatever passes a stage of its cycle."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import struct
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, fields
from enum import StrEnum, auto
from functools import partial
from random import Random
from typing import Any

import msgspec
import numpy as np
import pytest

from core.model.state import entries
from core.model.state.entries import DecisionBatch, GatewayBatch, LateOpinions, OpenDecision, ReportBatch
from core.model.state.order_messages import Execute, Prepare, PriceOrders, ReportsSince
from core.model.state.plan_messages import StepPlan
from core.model.toggles import Toggles
from core.node.agreement import Decided, LeadershipLostError
from core.node.execution import Fence, GatewayAwayError
from core.node.node import Node
from net.consensus.payload_batch import payloads_of
from net.messages import Application, Channel, ConsensusMessage, Message
from tests.support.agreement.mutation import mutate
from tests.support.faulty_leader.leader import OWN_CHECKS, override, take_control
from tests.support.faulty_leader.oracle import order_name

DELAYS_S = (0.05, 0.7, 3.0, 6.0, 9.0, 11.0)
"""These lie on both sides of the view's timeout, the grace of a debt and the lifetime of an order."""
REORDER_WINDOW_S = 0.2
RETRY_S = 1.0
MUTATIONS_MAX = 20
MALFORMED = (ValueError, TypeError, LookupError, OverflowError, AttributeError, struct.error)
"""What the faulty node's own code raises when it meets a changed value."""
_BODIES = {body.kind: body for body in (Execute, Prepare, PriceOrders, ReportsSince)}
_ENCODERS = {
    DecisionBatch: entries.encode_decisions,
    GatewayBatch: lambda batch, _: entries.encode_exits(batch),
    LateOpinions: entries.encode_late_opinions,
    ReportBatch: entries.encode_reports,
}


class Stage(StrEnum):
    """Where a trick applies. All later stages are consistent with a change of the signals, the plan or a batch."""

    SIGNALS = auto()
    PLAN = auto()
    BATCH = auto()
    REQUEST = auto()
    ENTRY = auto()
    """A payload with decisions or exits."""
    BOOKKEEPING = auto()
    """Any other payload."""
    CONSENSUS = auto()
    HANDOVER = auto()
    VALUES = auto()
    """The remembered values of `Script.members`, which are changed, or left as they were before the step."""


class Action(StrEnum):
    CHANGE = auto()
    DROP = auto()
    REPEAT = auto()
    REORDER = auto()
    DELAY = auto()


@dataclass(frozen=True, kw_only=True)
class Trick:
    stage: Stage
    action: Action
    seed: int
    """Selects the field and its new value, so that the trick does the same each time."""
    rate: float
    """The share of the opportunities that the trick takes, after the first."""
    delay_s: float
    spared: tuple[int, ...]
    """The nodes whose messages are not dropped, repeated, reordered or delayed."""

    @property
    def details(self) -> str:
        return f"rate {self.rate}, delay {self.delay_s} s, sparing {self.spared}"

    @classmethod
    def draw(cls, chance: Random, stage: Stage | None = None) -> Trick:
        usual = [each for each in Stage if each is not Stage.VALUES]
        stage = stage or chance.choice([*usual, Stage.PLAN, Stage.BATCH, Stage.ENTRY, Stage.ENTRY, Stage.HANDOVER])
        is_change = stage is Stage.SIGNALS or chance.random() < 0.4
        actions = [Action.CHANGE, Action.DROP] if stage is Stage.VALUES else list(Action)
        return cls(
            stage=stage,
            action=Action.CHANGE if is_change else chance.choice(actions),
            seed=chance.getrandbits(32),
            rate=chance.choice([1.0, 1.0, 0.5]),
            delay_s=chance.choice(DELAYS_S),
            spared=tuple(chance.sample(range(4), chance.choice([0, 0, 1, 2]))),
        )


class Liar:
    """Plays its tricks through a real node, which signs only with its own key and never resigns."""

    def __init__(self, node: Node, chance: Random) -> None:
        self.node = node
        self.strikes: dict[Trick, str] = {}
        """The current tricks that have taken effect, each with its first change."""
        self.unbooked: set[str] = set()
        """The ids of the orders that this node has handed over although the state machine denied them."""
        self._chance = chance
        self._tricks: list[Trick] = []
        self._denied: list[OpenDecision] = []
        self._held_back: list[Callable[[], None]] = []
        self._wire = node._faults._wire
        self._has_changed_any = False
        take_control(node, self._outgoing)
        for check in OWN_CHECKS:
            _wrap(node._replica.log, check, self._skip_check)
        cycle = node._leader._cycle
        _wrap(node._trader._ensemble.only.strategy, "signals", self._signals)
        _wrap(node._leader, "_trade", self._trade)
        _wrap(node._leader, "_wait_for_step", self._survive)
        _wrap(node._leader, "_resend_open_orders", self._survive)
        _wrap(cycle._coordinator, "commit", self._commit_plan)
        _wrap(cycle._coordinator, "_decide", self._decide_batch)
        _wrap(cycle._coordinator, "_decide_in_one_round", self._change_batch)
        _wrap(node._opinions, "_open", self._open_request)
        _wrap(node._agreement, "agree", self._agree)
        _wrap(cycle, "_execute", self._execute)

    def play(self, tricks: list[Trick]) -> None:
        self._tricks = tricks
        self.strikes = {}

    def _strike(self, stage: Stage, action: Action, peer: int | None = None) -> Trick | None:
        """Return the trick to apply at this opportunity, if any."""
        for trick in self._tricks if self.node._agreement.leads() else ():
            applies = (trick.stage, trick.action) == (stage, action) and peer not in trick.spared
            if applies and (trick not in self.strikes or self._chance.random() < trick.rate):
                self.strikes.setdefault(trick, "")
                return trick
        return None

    def _changed(self, trick: Trick, value: Any, use: Callable[[Any], Any] = lambda value: value) -> Any:
        """Return `use(mutant)` for the first mutant of `value` that `use` can encode."""
        self._has_changed_any = True
        chance = Random(trick.seed)
        for _ in range(MUTATIONS_MAX):
            with contextlib.suppress(*MALFORMED):
                mutant = mutate(value, chance)
                result = use(mutant.value)
                self.strikes[trick] = self.strikes[trick] or type(value).__name__ + mutant.description
                return result
        return use(value)

    async def _disturb(self, stage: Stage, decide: Callable[[], Awaitable[list[Decided]]]) -> list[Decided]:
        """Run `decide` never, late, once or twice."""
        while self._strike(stage, Action.DROP):
            await asyncio.sleep(RETRY_S)
        if trick := self._strike(stage, Action.DELAY):
            await asyncio.sleep(trick.delay_s)
        decided = await decide()
        if self._strike(stage, Action.REPEAT):
            await decide()
        return decided

    # The node's own code must not end the fault.

    def _skip_check(self, check: Callable, *args: Any) -> Any:
        """Between two tricks, discard the refused entries. They would cost the node its next view at once."""
        return True if self._tricks else check(*args)

    async def _trade(self, trade: Callable, step: int) -> None:
        await self._survive(trade, step)
        if not self.node._state.is_decided(step):
            await asyncio.sleep(RETRY_S)

    async def _survive(self, work: Callable, *args: Any) -> Any:
        try:
            return await work(*args)
        except MALFORMED as error:
            if not self._has_changed_any:
                raise
            await asyncio.sleep(RETRY_S)
            raise LeadershipLostError(repr(error)) from error  # The leader's loop then starts again.

    # From the strategy to the request

    def _signals(self, signals: Callable, market: Any) -> Any:
        strategy = self.node._trader._ensemble.only.strategy
        before = copy.copy(getattr(strategy, "memory", None))
        result = signals(market)
        if trick := self._strike(Stage.VALUES, Action.CHANGE):
            strategy.memory = self._changed(trick, strategy.memory)
        elif self._strike(Stage.VALUES, Action.DROP):
            strategy.memory = before
        trick = self._strike(Stage.SIGNALS, Action.CHANGE)
        return result if trick is None else self._changed(trick, result)

    async def _commit_plan(
        self, commit: Callable, step: int, rows: np.ndarray, toggles: Toggles, **keywords: Any
    ) -> list[Decided]:
        plan = self.node._opinions.plan
        with contextlib.ExitStack() as stack:
            if plan is not None and (trick := self._strike(Stage.PLAN, Action.CHANGE)):
                plan = self._changed(trick, _with_tables(plan), _with_bytes)
                rows = plan.proposals
                stack.enter_context(self._believing(plan))
            if self._strike(Stage.PLAN, Action.REORDER):
                rows = rows[::-1].copy()
            return await self._disturb(Stage.PLAN, partial(commit, step, rows, toggles, **keywords))

    @contextlib.contextmanager
    def _believing(self, plan: StepPlan) -> Iterator[None]:
        """Make the requests and entries agree with a changed plan."""
        prices = self.node._prices
        self.node._opinions.offer(plan)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(prices, "question", lambda rows: plan.bar_rows.take(rows["instrument"], mode="clip"))
            patch.setattr(prices, "question_of_step", lambda step: plan.bar_rows)
            patch.setattr(prices, "missed_extremes", lambda step, rows: plan.missed_of(rows))
            patch.setattr(self.node._trader, "logged_remembered", plan.remembered_of)
            yield

    async def _decide_batch(self, decide: Callable, step: int, rows: np.ndarray, *args: Any, **keywords: Any) -> Any:
        parts = [rows]
        if rows.size > 1 and self._strike(Stage.BATCH, Action.REORDER):
            parts = np.array_split(rows[self._chance.sample(range(rows.size), rows.size)], 2)
        decided = []
        for part in parts:
            decided += await self._disturb(Stage.BATCH, partial(decide, step, part, *args, **keywords))
        return decided

    def _change_batch(self, decide: Callable, draft: Any, *args: Any, **keywords: Any) -> Any:
        if trick := self._strike(Stage.BATCH, Action.CHANGE):
            changed = self._changed(trick, draft)
            for field in fields(draft):  # The caller uses the same object if the batch takes two rounds.
                setattr(draft, field.name, getattr(changed, field.name))
        return decide(draft, *args, **keywords)

    def _open_request(self, open_request: Callable, *args: Any) -> Any:
        if trick := self._strike(Stage.REQUEST, Action.CHANGE):
            return self._changed(trick, args, lambda changed: open_request(*changed))
        return open_request(*args)

    # The log

    async def _agree(self, agree: Callable, payloads: list[bytes], prepare: Any) -> list[Decided]:
        stage = Stage.BOOKKEEPING
        for at, value in enumerate(map(entries.decode, payloads)):
            stage = Stage.ENTRY if isinstance(value, DecisionBatch) else Stage.BOOKKEEPING
            if type(value) in _ENCODERS and (trick := self._strike(stage, Action.CHANGE)):
                payloads[at] = self._changed(trick, value, self._encode)
        direction = -1 if len(payloads) > 1 and self._strike(stage, Action.REORDER) else 1

        async def commit() -> list[Decided]:
            decided = (await agree(payloads[::direction], prepare))[::direction]
            self._denied += _denied_orders(decided[-1], payloads[-1])
            return decided

        return await self._disturb(stage, commit)

    def _encode(self, value: Any) -> bytes:
        payload = _ENCODERS[type(value)](value, self.node._state.toggles.serialization)
        entries.decode(payload)  # The fuzz tests cover payloads that cannot be decoded.
        return payload

    async def _execute(self, execute: Callable, *args: Any) -> None:
        """First hand over the orders that have a certificate, but that the state machine has denied."""
        node = self.node
        while self._denied:
            order = self._denied.pop()
            self.unbooked.add(order.client_order_id)
            with contextlib.suppress(GatewayAwayError, TimeoutError):
                async with asyncio.timeout(RETRY_S):
                    await node._orders.execute([order], Toggles(), 1, Fence(*node._agreement.place()))
        await execute(*args)

    # The wire

    def _outgoing(self, peer: int, message: Message) -> Message | None:
        stage = _stage_of(message)
        if stage is None:
            return message
        send = partial(self._send, peer, message)
        loop = asyncio.get_running_loop()
        if trick := self._strike(stage, Action.REPEAT, peer):
            loop.call_soon(send)
            loop.call_later(trick.delay_s, send)
        if stage is not Stage.REQUEST and (trick := self._strike(stage, Action.CHANGE, peer)):
            self._send_changed(trick, peer, message)
        elif trick := self._strike(stage, Action.DELAY, peer):
            loop.call_later(trick.delay_s, send)
        elif self._strike(stage, Action.REORDER, peer):
            self._held_back.append(send)
            loop.call_later(REORDER_WINDOW_S, self._send_newest_first)
        elif not self._strike(stage, Action.DROP, peer):
            return message
        return None

    def _send_changed(self, trick: Trick, peer: int, message: Message) -> None:
        if trick.stage is Stage.HANDOVER:
            body = _BODIES[message.kind].decode(message.body)
            self._changed(trick, body, lambda changed: self._send(peer, changed.message(message.step)))
        else:
            self._changed(trick, message, partial(self._send, peer))

    def _send_newest_first(self) -> None:
        while self._held_back:
            self._held_back.pop()()

    def _send(self, peer: int, message: Message) -> None:
        self._wire.send(peer, message)
        self._wire.flush()


def _wrap(owner: object, name: str, wrapper: Callable) -> None:
    """Replace a method by `wrapper`, which receives the original as its first argument."""
    override(owner, name, partial(wrapper, getattr(owner, name)))


def _stage_of(message: Message) -> Stage | None:
    if isinstance(message, ConsensusMessage):
        return Stage.CONSENSUS
    if isinstance(message, Application):
        return {Channel.OPINION: Stage.REQUEST, Channel.ORDER: Stage.HANDOVER}.get(message.channel)
    return None


def _with_tables(plan: StepPlan) -> StepPlan:
    """Unpack a plan's bytes, so that a mutation finds their fields."""
    return msgspec.structs.replace(plan, rows=plan.proposals, bars=plan.bar_rows, numbers=np.frombuffer(plan.numbers))


def _with_bytes(plan: Any) -> StepPlan:
    tables = {name: getattr(plan, name).tobytes() for name in ("rows", "bars", "numbers")}
    return msgspec.structs.replace(plan, **tables)


def _denied_orders(decided: Decided, payload: bytes) -> Iterator[OpenDecision]:
    committed, applied = decided
    batch = entries.decode(payload)
    if not isinstance(batch, DecisionBatch):
        return
    accepted = {each.position for each in applied.accepted}
    part = payloads_of(committed.entry).index(payload)
    for row, terms in enumerate(batch.proposals[["instrument", "side", "quantity", "limit_price"]].tolist()):
        if batch.proposals["side"][row] and row not in accepted:
            name = order_name(committed, payload, row)
            yield OpenDecision(name, committed, part, row, batch.step, *terms, batch.generation, batch.deadline_ms)
