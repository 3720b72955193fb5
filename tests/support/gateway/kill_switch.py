"""The gateway's kill switch with a fake feed and fake links."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

from core.model.messages import Control, application, unpack
from core.model.records import Severity
from core.model.state.signed_changes import LimitsChange, TradingChange, encode_change, sign_limits
from core.orders.gateway.context import SwarmLink
from core.orders.gateway.in_force import LimitsGate, TradingGate
from core.orders.gateway.kill_switch import KillSwitch
from core.session.store import GATEWAY_ID, OPERATOR_ID
from net.consensus.payload_batch import encode_payloads
from net.messages import Application, Channel, Committed, CommittedEntries, EntryKind, Mode
from net.wire.codec import encode
from net.wire.kinds import CodecKind
from tests.support.gateway.guard import byzantine, make_guard
from tests.support.state.machine import KEYS, make_state
from tests.support.state.trading import ACTIVE, HALTED, OPERATOR, TRADING_KEYS


class FakeGateway:
    def __init__(self) -> None:
        self.halted = ""
        self.cancels_stops = False
        self.orders_sent = self.cancels_sent = 0
        self.fails: Exception | None = None

    def halt(self, reason: str, *, cancels_stops: bool = False) -> None:
        self.halted = reason
        self.cancels_stops = cancels_stops
        if self.fails is not None:
            raise self.fails

    def withdraw(self, is_unwanted: object, reason: str) -> None:
        """Do nothing, because this gateway has no queue."""

    def resume(self) -> None:
        self.halted = ""


class FakeFeed:
    def __init__(self) -> None:
        self.trading, self.trading_reason = ACTIVE, ""
        self.events: list[tuple[Severity, str]] = []

    def event(self, severity: Severity, text: str) -> None:
        self.events.append((severity, text))

    def errors(self) -> list[str]:
        return [text for severity, text in self.events if severity is Severity.ERROR]


class FakeWire:
    def __init__(self) -> None:
        self.sent: list[tuple[int, Application]] = []

    def send(self, peer_id: int, message: Application, *, round_id: int = 0) -> bool:
        self.sent.append((peer_id, message))
        return True


class Bench:
    """A kill switch with everything around it."""

    def __init__(self, folder: Path, mode: Mode = Mode.BFT) -> None:
        self.gateway, self.feed, self.wire, self.guard = FakeGateway(), FakeFeed(), FakeWire(), make_guard(mode)
        self.limits = LimitsGate({OPERATOR_ID: OPERATOR.verify_key.encode()}, make_state().limits, folder / "limits")
        swarm = SwarmLink(
            GATEWAY_ID,
            sign=lambda data: KEYS[GATEWAY_ID].sign(data).signature,
            wire=self.wire,
            members=Mock(membership=Mock(nodes=(0, 1), voters=(0, 1, 2, 3))),
            signers=Mock(),
        )
        gate = TradingGate(TRADING_KEYS, GATEWAY_ID, folder / "trading")
        self.switch = KillSwitch(gate, self.limits, guard=self.guard, feed=self.feed, swarm=swarm)
        self.switch._gateway = self.gateway

    def press(self, change: TradingChange) -> str:
        body = {"change": encode_change(change)}
        self.switch.on_operator(OPERATOR_ID, application(Channel.CONTROL, Control.TRADING, body))
        return str(unpack(self.wire.sent[-1][1].body)["text"])

    def committed(self, *payloads: bytes) -> None:
        self.proven(byzantine(encode_payloads(list(payloads)), kind=EntryKind.BATCH))

    def proven(self, entry: Committed) -> None:
        self.switch.on_committed(0, encode(CommittedEntries(1, 1, (entry,)), CodecKind.CAPNP))

    def applied(self, nodes: Sequence[int], payload: bytes) -> None:
        """What these nodes say when they reach the gateway."""
        for node in nodes:
            self.switch.on_applied(node, payload)

    def is_halted(self) -> bool:
        return bool(self.gateway.halted) and self.guard.trading is HALTED and self.feed.trading is HALTED


def narrowed(critical_notional: int, signed_ns: int) -> LimitsChange:
    limits = replace(make_state().limits, critical_notional=critical_notional)
    return sign_limits(limits, signed_ns, OPERATOR_ID, lambda data: OPERATOR.sign(data).signature)
