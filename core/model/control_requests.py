"""The requests that monitors send to a node on `Channel.CONTROL`. Both ends use these definitions.

A body is a MessagePack map with the fields' names as keys. Unknown keys are ignored. `Control` describes the responses,
and `core.node.operators` executes the requests.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Any, ClassVar, Final, Self

import msgspec

from core.model.messages import Claim, Control, application
from core.model.records import Fault
from net.messages import Application, Channel


class ControlRequest(msgspec.Struct, omit_defaults=True):
    """The base class of the requests. A field that has its default value is not sent."""

    kind: ClassVar[Control]

    def to_values(self) -> dict[str, Any]:
        values: dict[str, Any] = msgspec.to_builtins(self, builtin_types=[bytes])
        return values

    def message(self) -> Application:
        """Return the request as a message without a request id, for a sender that does not match responses."""
        return application(Channel.CONTROL, self.kind, self.to_values())

    @classmethod
    def from_values(cls, values: object) -> Self:
        """Convert an unpacked body. Raises ValueError or TypeError if it is malformed."""
        # `msgspec.convert` would accept a string in place of bytes, as Base64.
        return msgspec.msgpack.decode(msgspec.msgpack.encode(values), type=cls, strict=False)


# Changes to the swarm. Each `change` is encoded and signed by an operator (`core.model.state.signed_changes`).


class ChangeToggles(ControlRequest):
    kind = Control.SET_TOGGLES
    change: bytes


class ChangeCondition(ControlRequest):
    kind = Control.CONDITION
    change: bytes


class ChangeTrading(ControlRequest):
    """Changes the trading state. Gateways accept this request too."""

    kind = Control.TRADING
    change: bytes
    is_copy: bool = False
    """Whether the receiver is a follower, which submits the change only if a Byzantine leader does not commit it."""


class ChangeLimits(ControlRequest):
    kind = Control.LIMITS
    change: bytes


class ChangeParameters(ControlRequest):
    kind = Control.PARAMETERS
    change: bytes


class ChangeMembers(ControlRequest):
    kind = Control.CHANGE_MEMBERS
    change: bytes
    """The result of `net.consensus.epoch.sign_change`."""


# Requests that affect only the receiving node


class SetFault(ControlRequest):
    kind = Control.FAULT
    fault: Fault


class SetTimers(ControlRequest):
    kind = Control.TIMERS
    on: bool


class RaiseCycleLimit(ControlRequest):
    kind = Control.CYCLES
    cycles: int


class SampleStep(StrEnum):
    SAMPLE = "sample"
    """Start sampling, or renew the lease."""
    STOP = "stop"
    COLLECT = "collect"
    """Return the samples, and end the profile."""


class SampleRequest(ControlRequest):
    """One step of a profile of the cycle (`core.observe.client.profile`). Gateways accept this request too."""

    kind = Control.SAMPLE
    step: SampleStep
    profile: int
    """A random number that the requests of one profile share."""


# Requests that only read


class GetEpoch(ControlRequest):
    kind = Control.EPOCH


class GetSession(ControlRequest):
    kind = Control.SESSION


class GetChart(ControlRequest):
    kind = Control.CHART
    instrument: str
    steps: int


class GetDecision(ControlRequest):
    """Requests the decision behind an order, by the place in the log that the gateway has reported for it."""

    kind = Control.ORDER
    order: str
    epoch: int
    index: int
    position: int


class GetDenied(ControlRequest):
    kind = Control.DENIED


class GetProcessUse(ControlRequest):
    kind = Control.PROCESS


_BY_KIND: Final[dict[int, type[ControlRequest]]] = {each.kind: each for each in ControlRequest.__subclasses__()}


def decode_request(kind: int, values: dict[str, Any]) -> ControlRequest | Claim | None:
    """Return the request, or None if its `kind` is unknown. Raises ValueError, KeyError or TypeError if malformed."""
    if kind == Control.CLAIM:
        return Claim.from_dict(values)
    return _BY_KIND[kind].from_values(values) if kind in _BY_KIND else None
