"""Applies the operators' commands at the gateway: trading state and limits. A halt works whatever else fails."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence

from core.model.control_requests import ChangeTrading
from core.model.messages import Control, application, unpack
from core.model.orders.ends import WITHDRAWN_BY_HALT, WITHDRAWN_BY_REDUCE
from core.model.records import Severity
from core.model.state.entries import decode as decode_payload
from core.model.state.handover import Handover
from core.model.state.limits import Limits
from core.model.state.order_messages import UncommittedChange
from core.model.state.signed_changes import (
    LimitsChange,
    TradingChange,
    TradingState,
    decode_limits,
    decode_trading,
    encode_change,
    sign_trading,
)
from core.orders.gateway.context import SwarmLink
from core.orders.gateway.gateway import OrderGateway
from core.orders.gateway.guard import FormerVotersError, GuardError, OrderGuard
from core.orders.gateway.in_force import LimitsGate, TradingGate
from core.orders.gateway.monitors import MonitorFeed
from net.consensus.membership import includes_honest_voter
from net.consensus.payload_batch import payloads_of
from net.identity import member_id
from net.messages import Application, Channel, Committed, CommittedEntries, Mode
from net.wire.codec import decode

REMIND_AFTER_S = 2.0
"""How long an uncommitted halt waits before the gateway sends it to the nodes, and the pause between such reminders."""


class KillSwitch:
    """Receives signed changes of the trading state and the limits, and applies them to the gateway and the guard."""

    def __init__(
        self,
        gate: TradingGate,
        limits: LimitsGate,
        *,
        guard: OrderGuard,
        feed: MonitorFeed,
        swarm: SwarmLink,
    ) -> None:
        self._gate = gate
        self._limits = limits
        self._gateway: OrderGateway[Committed] | None = None
        self._guard = guard
        self._feed = feed
        self._swarm = swarm
        self._said: dict[tuple[int, type], TradingChange | LimitsChange] = {}
        """The last change that each node reports as applied, by node and kind of change."""
        self._taken_s = 0.0
        self._told = (TradingState.ACTIVE, "")

    @property
    def is_attached(self) -> bool:
        """Whether this process is the active gateway."""
        return self._gateway is not None

    def attach(self, gateway: OrderGateway[Committed], handover: Handover) -> None:
        """Take control of a gateway that is about to start, and apply the trading state and limits in `handover`.

        Raises ValueError or OSError if those cannot be applied; the gateway must not start then.
        """
        self._gateway = gateway
        self._limits.confirmed(Limits(*handover.limits))
        if handover.limits_change:
            self._limits.committed(decode_limits(handover.limits_change))
        self._guard.limits = self._limits.limits
        if handover.trading_change:
            self._take(lambda: self._gate.agreed(decode_trading(handover.trading_change)))
        self.obey()

    def detach(self, *, is_replaced: bool) -> None:
        """Stop controlling the gateway, because this process becomes a standby. The trading state is still tracked.

        If another gateway has become active (`is_replaced`), this gateway's own uncommitted halt is withdrawn.
        """
        self._gateway = None
        if is_replaced:
            self._take(self._gate.withdraw_own_halt)

    def on_operator(self, sender: int, message: Application) -> None:
        """Handle an operator's request to change the trading state, and respond.

        A change to a stricter state applies at once. Any other change applies only once the swarm has committed it.
        """
        try:
            change = decode_trading(ChangeTrading.from_values(unpack(message.body)).change)
            if change.signer != member_id(sender):
                raise ValueError(f"command refused: operator {sender} sent a command signed by {change.signer}")
            self._take(lambda: self._gate.hear(change))
            waits = "" if self._gate.state is change.state else ", until the swarm has committed this"
            text = self._gate.state.confirmation + waits
        except (ValueError, KeyError, TypeError) as error:
            text = f"refused: {error}"
        gateway = self._gateway
        orders, cancels = (0, 0) if gateway is None else (gateway.orders_sent, gateway.cancels_sent)
        body = {"text": text, "orders_sent": orders, "cancels_sent": cancels}
        answer = application(Channel.CONTROL, Control.REPLY, body, request_id=message.request_id)
        self._swarm.wire.send(sender, answer)

    def on_committed(self, sender: int, proof: bytes) -> None:
        """Apply a committed change of the trading state or the limits, from a node's `proof` of the entry."""
        try:
            entry = self._proven(proof)
            values = [decode_payload(payload) for payload in payloads_of(entry.entry)]
            if not any(isinstance(value, TradingChange | LimitsChange) for value in values):
                raise GuardError(
                    f"the gateway cannot apply the command: log entry {entry.entry.index} holds no operator command"
                )
        except FormerVotersError:
            return  # Nodes repeat the last command after every change of voters, and `on_applied` accepts it.
        except ValueError as error:
            self._refused(sender, error)
            return
        # Apply the trading state first, so that no other change in the entry can prevent a halt.
        if any(isinstance(value, TradingChange) for value in values):
            try:
                self._take(lambda: self._gate.committed(entry))
            except ValueError as error:
                self._refused(sender, error)
        for value in values:
            if isinstance(value, LimitsChange):
                self._change_limits(sender, value, f"entry {entry.entry.index}")

    def on_applied(self, sender: int, payload: bytes) -> None:
        """Record the last change of the trading state or the limits that a node reports as applied.

        The report has no certificate, so the change applies only once f + 1 voters report it: one of them is honest.
        """
        try:
            change = decode_payload(payload)
            if not isinstance(change, TradingChange | LimitsChange):
                raise GuardError("the gateway cannot apply the log entry: its payload is not an operator command")
            voters = self._swarm.members.membership.voters
            if sender not in voters:
                return
            kind = type(change)
            self._said[sender, kind] = change
            agreeing = [voter for voter in voters if self._said.get((voter, kind)) == change]
            if not includes_honest_voter(agreeing, voters):
                return
            if isinstance(change, LimitsChange):
                self._change_limits(sender, change, f"{len(agreeing)} nodes")
            else:
                self._take(lambda: self._gate.agreed(change))
        except ValueError as error:
            self._refused(sender, error)

    def remind(self, leader: int, *others: int) -> None:
        """Ask these nodes again to commit a change of the trading state that only this gateway has applied so far.

        The earlier request may have failed, for example for lack of a quorum.
        """
        change, now_s = self._gate.uncommitted, time.monotonic()
        if change is not None and now_s - self._taken_s >= REMIND_AFTER_S:
            self._taken_s = now_s
            self._ask_to_commit(self._renewed_if_overtaken(change), (leader, *others))

    def _renewed_if_overtaken(self, change: TradingChange) -> TradingChange:
        """Return a halt that the log will accept, because it ignores one that is older than its `flatten`."""
        overtaken_ns = self._gate.overtaken_ns
        is_overtaken = change.state is TradingState.HALTED and self._gate.pressed_ns < overtaken_ns
        if not is_overtaken:
            return change
        return sign_trading(change.state, overtaken_ns + 1, self._swarm.gateway_id, change.reason, self._swarm.sign)

    def _ask_to_commit(self, change: TradingChange, nodes: Sequence[int]) -> None:
        message = UncommittedChange(encode_change(change), self._guard.generation).message()
        for node in nodes:
            self._swarm.wire.send(node, message)

    def _proven(self, proof: bytes) -> Committed:
        message = decode(proof)
        if not isinstance(message, CommittedEntries) or len(message.entries) != 1:
            raise GuardError("invalid operator command: it must carry exactly one committed log entry as proof")
        entry = message.entries[0]
        self._guard.verify_certificate(entry)
        if entry.certificate.mode is Mode.AUTO and entry.witness is None:
            # An operator's change is critical, so the state machine denied it without a Byzantine certificate.
            raise GuardError(
                f"entry {entry.entry.index} holds an operator command but has no Byzantine certificate, which "
                "consensus mode auto requires for such commands"
            )
        return entry

    def _change_limits(self, sender: int, change: LimitsChange, whose: str) -> None:
        try:
            if self._limits.committed(change):
                self._guard.limits = change.limits
                self._feed.event(Severity.WARNING, f"the gateway applied the trading limits set by {whose}")
        except (ValueError, OSError) as error:
            self._refused(sender, error)

    def _refused(self, sender: int, error: Exception) -> None:
        self._feed.event(Severity.ERROR, f"refused an operator command from node {sender}: {error}")

    def _take(self, word: Callable[[], bool]) -> None:
        """Call `word`, which changes the trading state, then enforce that state even if it could not be saved.

        A ValueError from `word` is passed on.
        """
        self._taken_s = time.monotonic()
        try:
            word()
        except OSError as error:
            text = f"the trading state is {self._gate.state} and could not be saved for a restart: {error}"
            self._feed.event(Severity.ERROR, text)
        finally:
            # Even if nothing changed, because an earlier change may have been applied only partly.
            self.obey()

    def obey(self) -> None:
        """Enforce the current trading state in the gateway and the guard, and show it to monitors. Safe to repeat."""
        state, reason = self._gate.state, self._gate.reason
        self._guard.trading = state
        self._guard.stop_gaps.follow_trading(state, cancels_stops=self._gate.cancels_stops)
        self._feed.trading, self._feed.trading_reason = state, reason
        self._feed.signed_ns = self._gate.pressed_ns
        if state is TradingState.HALTED:
            self._halt(reason)
        elif self._gateway is not None:
            self._gateway.resume()
            if state is TradingState.REDUCING:
                self._expire_entries(self._gateway)
        if self._told != (state, reason):
            self._told = state, reason
            severity = Severity.INFO if state is TradingState.ACTIVE else Severity.WARNING
            self._feed.event(severity, f"trading is {state}{': ' if reason else ''}{reason}")

    def _expire_entries(self, gateway: OrderGateway[Committed]) -> None:
        try:
            gateway.withdraw(self._guard.may_add_exposure, WITHDRAWN_BY_REDUCE)
        except Exception as error:
            self._feed.event(Severity.ERROR, f"queued entries were withdrawn, but journalling that failed: {error!r}")

    def _halt(self, reason: str) -> None:
        if self._gateway is None:
            return
        try:
            self._gateway.halt(f"{WITHDRAWN_BY_HALT}: {reason}", cancels_stops=self._gate.cancels_stops)
        except Exception as error:
            # `halt` stops sending first, so only the journal or the cancels can have failed.
            self._feed.event(
                Severity.ERROR,
                f"trading halted, but cancelling or journalling failed; check the venue for open orders: {error!r}",
            )

    # Restrictions by the gateway itself

    def stop_entries(self, reason: str) -> None:
        """Allow only exits until an operator resumes. A halt or a `flatten` stays as it is."""
        if self._gate.state is TradingState.ACTIVE:
            self._restrict(TradingState.REDUCING, self._gate.pressed_ns, reason)
        else:
            self._feed.event(Severity.WARNING, f"{reason}; trading is already {self._gate.state}")

    def pull(self, reason: str) -> None:
        """Halt trading on the gateway's own initiative, and ask the nodes to commit it. Only operators can resume."""
        # The halt must be newer than every applied change, even if the clock was set back, or the swarm would ignore
        # it.
        pressed_ns = max(time.time_ns(), self._gate.pressed_ns + 1)
        self._restrict(TradingState.HALTED, pressed_ns, reason)

    def _restrict(self, state: TradingState, pressed_ns: int, reason: str) -> None:
        change = sign_trading(state, pressed_ns, self._swarm.gateway_id, reason, self._swarm.sign)
        before = self._gate.state
        self._take(lambda: self._gate.hear(change))
        if self._gate.state is not before:
            self._ask_to_commit(change, self._swarm.nodes)
