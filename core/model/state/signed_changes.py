"""Signed changes to the toggles, limits, strategy parameters, condition and trading state, replicated by the log.

A change applies only if its timestamp is newer than that of the last applied one, so none can be replayed. The signer
picks a timestamp later than everything the swarm has applied (`core.observe.client.dates`), whatever the local clock
says.

A toggle change that names a different consensus mode includes the operator's switch order (`net.consensus.epoch`),
signed for the running epoch. The log keeps the order until that epoch ends, so any leader can carry it out, and no
leader can switch without it.

If the operator withdraws a switch, a leader that already holds the order may still carry it out until that epoch ends.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from math import isfinite
from typing import Any, Final, TypeVar, cast

import msgpack

from core.model.conditions import Condition
from core.model.members import is_gateway
from core.model.parameter_names import is_parameter
from core.model.state.limits import Limits, limit_values
from core.model.toggles import Consensus, Toggles, from_dict
from net.consensus.epoch import Epoch, SwitchOrder, sign_switch
from net.identity import SIGNATURE_BYTES, verify_signature
from net.messages import Mode

MODE_OF: Final = {Consensus.BFT: Mode.BFT, Consensus.RAFT: Mode.RAFT, Consensus.AUTO: Mode.AUTO}

CONSENSUS_OF: Final = {mode: consensus for consensus, mode in MODE_OF.items()}

_TOGGLES_OF_RELEASE_0_1: Final = 9


def toggle_values(toggles: Toggles) -> dict[str, bool | str]:
    """Return the toggles by name, as they are hashed, signed and stored.

    Toggles added after release 0.1 are omitted while they have their defaults, so old logs keep their hashes.
    """
    defaults = type(toggles)().as_dict()
    return {
        name: value
        for position, (name, value) in enumerate(toggles.as_dict().items())
        if position < _TOGGLES_OF_RELEASE_0_1 or value != defaults.get(name)
    }


class _Signed:
    __slots__ = ()

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Return whether the signer is in `keys` (roster id to public key) and signed this change."""
        change = cast("SignedChange", self)
        key = keys.get(change.signer)
        return key is not None and verify_signature(key, b"".join(_content(change)), change.signature)


@dataclass(frozen=True, slots=True)
class ToggleChange(_Signed):
    """An operator's signed change of the toggles. It holds the new value of every toggle."""

    toggles: Toggles
    switch: SwitchOrder | None
    """The signed request to switch to the consensus mode in `toggles`; None if that mode was already running."""
    signed_ns: int
    """Unix time of signing, made later than every change that the signer knows. The change with the latest time
    wins."""
    signer: int
    """Roster id of an operator."""
    signature: bytes


def sign_toggles(
    toggles: Toggles, epoch: Epoch, signed_ns: int, signer: int, sign: Callable[[bytes], bytes]
) -> ToggleChange:
    """Return a signed change of the toggles. If they select a new consensus mode, it includes the switch request.

    Raises `SwitchError` if the epoch cannot switch to that mode.
    """
    mode = MODE_OF[toggles.consensus]
    switch = None if mode is epoch.mode else sign_switch(epoch, mode, signer, sign)
    return _signed(ToggleChange(toggles, switch, signed_ns, signer, b""), sign)


def decode_toggles(data: bytes) -> ToggleChange:
    """Undo `encode_change` without checking signatures. Raises ValueError for invalid bytes."""

    def build(fields: Any, signature: bytes) -> ToggleChange:
        toggles, switch, signed_ns, signer = fields
        _check_integers(signed_ns, signer)
        order = None if switch is None else switch_of(switch)
        return ToggleChange(from_dict(toggles), order, signed_ns, signer, signature)

    change = _decode(data, "the toggles", build)
    if (order := change.switch) is not None and order.mode is not MODE_OF[change.toggles.consensus]:
        raise ValueError(
            f"the toggles select consensus mode {change.toggles.consensus}, but the signed request to switch modes "
            f"selects {order.mode.name}"
        )
    return change


def switch_fields(order: SwitchOrder) -> tuple[int, int, bytes]:
    return int(order.mode), order.author, order.signature


def switch_of(fields: tuple[int, int, bytes]) -> SwitchOrder:
    """Undo `switch_fields`. Raises ValueError or TypeError for invalid values."""
    mode, author, signature = fields
    if type(author) is not int or type(signature) is not bytes or len(signature) != SIGNATURE_BYTES:
        raise TypeError("invalid switch order: expected a consensus mode, an author and a signature")
    return SwitchOrder(Mode(mode), author, signature)


@dataclass(frozen=True, slots=True)
class LimitsChange(_Signed):
    """An operator's signed change of the limits. It holds the new value of every limit.

    The gateway applies it when it has the entry's certificate, or when f + 1 voters report that they applied it.
    """

    limits: Limits
    signed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator."""
    signature: bytes


def sign_limits(limits: Limits, signed_ns: int, signer: int, sign: Callable[[bytes], bytes]) -> LimitsChange:
    return _signed(LimitsChange(limits, signed_ns, signer, b""), sign)


def decode_limits(data: bytes) -> LimitsChange:
    """Undo `encode_change` without checking the signature. Raises ValueError for invalid bytes."""

    def build(fields: Any, signature: bytes) -> LimitsChange:
        values, signed_ns, signer = fields
        _check_integers(*values, signed_ns, signer)
        return LimitsChange(Limits(*values), signed_ns, signer, signature)

    return _decode(data, "the limits", build)


PARAMETERS_MAX: Final = 100


@dataclass(frozen=True, slots=True)
class ParametersChange(_Signed):
    """An operator's signed change of some parameters of the user's strategy; the others keep their values."""

    values: tuple[tuple[str, float], ...]
    """Pairs of name and value, sorted by name. The strategy decides which names and values are valid."""
    signed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator."""
    signature: bytes


def sign_parameters(
    values: Mapping[str, float], signed_ns: int, signer: int, sign: Callable[[bytes], bytes]
) -> ParametersChange:
    each = tuple(sorted((name, float(value)) for name, value in values.items()))
    return _signed(ParametersChange(each, signed_ns, signer, b""), sign)


def decode_parameters(data: bytes) -> ParametersChange:
    """Undo `encode_change` without checking the signature. Raises ValueError for invalid bytes."""

    def build(fields: Any, signature: bytes) -> ParametersChange:
        values, signed_ns, signer = fields
        _check_integers(signed_ns, signer)
        if not all(is_parameter(name) and type(value) is float and isfinite(value) for name, value in values):
            raise ValueError("a parameter's name or value is invalid")
        if not 0 < len(values) <= PARAMETERS_MAX or list(values) != sorted(dict(values).items()):
            raise ValueError(f"expected 1 to {PARAMETERS_MAX} different parameters, sorted by name")
        return ParametersChange(values, signed_ns, signer, signature)

    return _decode(data, "parameters", build)


@dataclass(frozen=True, slots=True)
class ConditionChange(_Signed):
    """An operator's signed choice of the injected condition."""

    condition: Condition
    signed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator."""
    signature: bytes


def sign_condition(
    condition: Condition, signed_ns: int, signer: int, sign: Callable[[bytes], bytes]
) -> ConditionChange:
    return _signed(ConditionChange(condition, signed_ns, signer, b""), sign)


def decode_condition(data: bytes) -> ConditionChange:
    """Undo `encode_change` without checking the signature. Raises ValueError for invalid bytes."""

    def build(fields: Any, signature: bytes) -> ConditionChange:
        name, signed_ns, signer = fields
        _check_integers(signed_ns, signer)
        return ConditionChange(Condition(name), signed_ns, signer, signature)

    return _decode(data, "the condition", build)


REASON_BYTES_MAX: Final = 200
_CANCEL_STOPS: Final = "cancel stops"
"""The last encoded field of a halt with `cancels_stops`. Other halts keep the encoding of earlier releases."""

FOLDER_LOST = "the session's folder was deleted or moved"
"""The reason that a gateway signs for this halt. Monitors recognise it, so it must not change."""


class TradingState(StrEnum):
    ACTIVE = "active"
    REDUCING = "reducing"
    """Only orders that bring a position closer to zero are allowed."""
    HALTED = "halted"
    """No orders are allowed, and open orders other than stops are cancelled."""

    @property
    def confirmation(self) -> str:
        """The text that a gateway sends to confirm this state. Do not reword it: monitors of every release parse it."""
        return f"the gateway is {self}"

    @classmethod
    def reported_by(cls, response: str) -> TradingState | None:
        """Return the trading state named at the end of a gateway's or leader's response text, or None."""
        return next((state for state in cls if response.endswith(f" is {state}")), None)


STRICTNESS: Final = {TradingState.ACTIVE: 0, TradingState.REDUCING: 1, TradingState.HALTED: 2}


@dataclass(frozen=True, slots=True)
class TradingChange(_Signed):
    """A signed change of the trading state.

    The gateway applies a stricter state as soon as it receives the change. A less strict state must go through the log:
    the gateway needs the entry's certificate, or reports from f + 1 voters that they applied it.
    """

    state: TradingState
    pressed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator, or of the gateway."""
    reason: str
    signature: bytes
    closing: tuple[int, ...] = ()
    """The instruments whose positions the leader closes until the next change (`tradetui flatten`). Only with
    REDUCING, and such a change never ends a halt."""
    cancels_stops: bool = False
    """Whether the gateway also cancels the resting stop orders (`tradetui kill --cancel-stops`). Only with HALTED."""

    @property
    def is_automatic_reduce(self) -> bool:
        """Whether a gateway has switched entries off, for example after a jump of a price.

        Such a change repeats the timestamp of the `resume` that it restricts, or 0 if there was none. Every later
        command of an operator therefore wins over it, whichever of the two reaches the log first.
        """
        return self.state is TradingState.REDUCING and is_gateway(self.signer)

    @property
    def rank(self) -> tuple[int, bool]:
        """The order in which changes supersede each other."""
        return self.pressed_ns, self.is_automatic_reduce


def sign_trading(
    state: TradingState, pressed_ns: int, signer: int, reason: str, sign: Callable[[bytes], bytes]
) -> TradingChange:
    """Return a signed change, with `reason` truncated to `REASON_BYTES_MAX` bytes."""
    cut = reason.encode()[:REASON_BYTES_MAX].decode(errors="ignore")
    return _signed(TradingChange(state, pressed_ns, signer, cut, b""), sign)


def sign_flatten(
    instruments: tuple[int, ...], reason: str, pressed_ns: int, signer: int, sign: Callable[[bytes], bytes]
) -> TradingChange:
    """Return a signed change to REDUCING that also closes the positions in `instruments`."""
    change = sign_trading(TradingState.REDUCING, pressed_ns, signer, reason, lambda _: b"")
    return _signed(replace(change, closing=instruments), sign)


def sign_cancel_stops(reason: str, pressed_ns: int, signer: int, sign: Callable[[bytes], bytes]) -> TradingChange:
    """Return a signed halt that also cancels the resting stop orders."""
    change = sign_trading(TradingState.HALTED, pressed_ns, signer, reason, lambda _: b"")
    return _signed(replace(change, cancels_stops=True), sign)


def decode_trading(data: bytes) -> TradingChange:
    """Undo `encode_change` without checking the signature. Raises ValueError for invalid bytes."""

    def build(fields: Any, signature: bytes) -> TradingChange:
        state, pressed_ns, signer, reason, *closing = fields
        cancels_stops = state == TradingState.HALTED and closing == [_CANCEL_STOPS]
        if cancels_stops:
            closing = []
        _check_integers(pressed_ns, signer, *closing)
        if closing and (state != TradingState.REDUCING or min(closing) < 0):
            raise ValueError("only a change to reducing can name instruments to close")
        if type(reason) is not str:
            raise TypeError("the reason must be a string")
        return TradingChange(TradingState(state), pressed_ns, signer, reason, signature, tuple(closing), cancels_stops)

    return _decode(data, "the trading state", build)


SignedChange = ToggleChange | LimitsChange | ParametersChange | TradingChange | ConditionChange
_Change = TypeVar("_Change", ToggleChange, LimitsChange, ParametersChange, TradingChange, ConditionChange)


def encode_change(change: SignedChange) -> bytes:
    """Return the change's fields as MessagePack, followed by its signature."""
    return _content(change)[1] + change.signature


def _content(change: SignedChange) -> tuple[bytes, bytes]:
    """Return the label of the change's kind and its packed fields. The signature covers both."""
    fields: tuple[object, ...]
    match change:
        case ToggleChange():
            switch = None if change.switch is None else switch_fields(change.switch)
            label = b"tradetui toggles"
            fields = toggle_values(change.toggles), switch, change.signed_ns, change.signer
        case LimitsChange():
            label = b"tradetui limits"
            fields = limit_values(change.limits), change.signed_ns, change.signer
        case ParametersChange():
            label = b"tradetui parameters"
            fields = change.values, change.signed_ns, change.signer
        case ConditionChange():
            label = b"tradetui condition"
            fields = str(change.condition), change.signed_ns, change.signer
        case TradingChange():
            label = b"tradetui trading state"
            fields = str(change.state), change.pressed_ns, change.signer, change.reason, *change.closing
            if change.cancels_stops:
                fields = (*fields, _CANCEL_STOPS)
    return label, bytes(msgpack.packb(fields))


def _signed(change: _Change, sign: Callable[[bytes], bytes]) -> _Change:
    return replace(change, signature=sign(b"".join(_content(change))))


def _decode(data: bytes, subject: str, build: Callable[[Any, bytes], _Change]) -> _Change:
    """Decode a signed change by calling `build(fields, signature)`.
    Raises ValueError, naming `subject`, if `data` is malformed or not canonically encoded."""
    try:
        change = build(msgpack.unpackb(data[:-SIGNATURE_BYTES], use_list=False), data[-SIGNATURE_BYTES:])
    except (ValueError, TypeError, AttributeError, msgpack.UnpackException) as error:
        raise ValueError(f"invalid change of {subject} ({len(data)} bytes): {error}") from error
    if encode_change(change) != data:
        raise ValueError(f"a change of {subject} is not canonically encoded")
    return change


def _check_integers(*values: object) -> None:
    if any(type(value) is not int for value in values):
        raise TypeError("a timestamp, signer or limit is not an integer")
