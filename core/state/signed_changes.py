"""Signed changes to a running swarm's toggles, limits, strategy parameters and trading state, replicated by the log.

A change applies only if its timestamp is newer than that of the last applied one, so none can be replayed. The signer
picks a timestamp later than everything the swarm has applied (`core.client.dates`), whatever the local clock says.

A toggle change that names a different consensus mode includes the operator's switch order (`net.consensus.epoch`),
signed for the running epoch. The log keeps the order until that epoch ends, so any leader can carry it out, and no
leader can switch without it.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from math import isfinite
from typing import Final

import msgpack

from core.model.toggles import Consensus, Toggles, from_dict
from core.runtime.strategy_source import is_parameter
from core.state.limits import Limits, limit_values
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


@dataclass(frozen=True, slots=True)
class ToggleChange:
    """An operator's signed change of the toggles. It holds the new value of every toggle."""

    toggles: Toggles
    switch: SwitchOrder | None
    """Order to switch to the mode in `toggles`; None if that mode was already running at signing."""
    signed_ns: int
    """Unix time of signing, raised if necessary above that of every change the signer knows. The newest wins."""
    signer: int
    """Roster id of an operator."""
    signature: bytes

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Return whether the signer is in `keys` (roster id to public key) and signed this change."""
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, _signed_toggles(self), self.signature)


def sign_toggles(
    toggles: Toggles, epoch: Epoch, signed_ns: int, signer: int, sign: Callable[[bytes], bytes]
) -> ToggleChange:
    """Return a signed change. It includes a switch order if `toggles` select another mode than the current `epoch` has.

    Raises `SwitchError` if the epoch cannot switch to that mode.
    """
    mode = MODE_OF[toggles.consensus]
    switch = None if mode is epoch.mode else sign_switch(epoch, mode, signer, sign)
    bare = ToggleChange(toggles, switch, signed_ns, signer, b"")
    return replace(bare, signature=sign(_signed_toggles(bare)))


def encode_toggles(change: ToggleChange) -> bytes:
    return _toggles_fields(change) + change.signature


def decode_toggles(data: bytes) -> ToggleChange:
    """Undo `encode_toggles` without checking signatures. Raises ValueError for invalid bytes."""
    try:
        toggles, switch, signed_ns, signer = msgpack.unpackb(data[:-SIGNATURE_BYTES], use_list=False)
        if type(signed_ns) is not int or type(signer) is not int:
            raise TypeError("invalid change of the toggles: timestamp and signer must be integers")
        order = None if switch is None else switch_of(switch)
        change = ToggleChange(from_dict(toggles), order, signed_ns, signer, data[-SIGNATURE_BYTES:])
    except (ValueError, TypeError, AttributeError, msgpack.UnpackException) as error:
        raise ValueError(f"invalid change of the toggles ({len(data)} bytes): {error}") from error
    if encode_toggles(change) != data:
        raise ValueError("a change of the toggles is not canonically encoded")
    if order is not None and order.mode is not MODE_OF[change.toggles.consensus]:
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


def _signed_toggles(change: ToggleChange) -> bytes:
    return b"tradetui toggles" + _toggles_fields(change)


def _toggles_fields(change: ToggleChange) -> bytes:
    switch = None if change.switch is None else switch_fields(change.switch)
    return bytes(msgpack.packb((toggle_values(change.toggles), switch, change.signed_ns, change.signer)))


@dataclass(frozen=True, slots=True)
class LimitsChange:
    """An operator's signed change of the limits. It holds the new value of every limit.

    The gateway applies it when it has the entry's certificate, or when f + 1 voters report that they applied it.
    """

    limits: Limits
    signed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator."""
    signature: bytes

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Return whether the signer is in `keys` (roster id to public key) and signed this change."""
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, _signed_limits(self), self.signature)


def sign_limits(limits: Limits, signed_ns: int, signer: int, sign: Callable[[bytes], bytes]) -> LimitsChange:
    bare = LimitsChange(limits, signed_ns, signer, b"")
    return LimitsChange(limits, signed_ns, signer, sign(_signed_limits(bare)))


def encode_limits(change: LimitsChange) -> bytes:
    return _limits_fields(change) + change.signature


def decode_limits(data: bytes) -> LimitsChange:
    """Undo `encode_limits` without checking the signature. Raises ValueError for invalid bytes."""
    try:
        values, signed_ns, signer = msgpack.unpackb(data[:-SIGNATURE_BYTES], use_list=False)
        if not all(type(value) is int for value in (*values, signed_ns, signer)):
            raise TypeError("invalid change of the limits: a limit, the timestamp or the signer is not an integer")
        change = LimitsChange(Limits(*values), signed_ns, signer, data[-SIGNATURE_BYTES:])
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise ValueError(f"invalid change of the limits ({len(data)} bytes): {error}") from error
    if encode_limits(change) != data:
        raise ValueError("a change of the limits is not canonically encoded")
    return change


def _signed_limits(change: LimitsChange) -> bytes:
    return b"tradetui limits" + _limits_fields(change)


def _limits_fields(change: LimitsChange) -> bytes:
    return bytes(msgpack.packb((limit_values(change.limits), change.signed_ns, change.signer)))


PARAMETERS_MAX: Final = 100
"""Maximum number of parameters in one change."""


@dataclass(frozen=True, slots=True)
class ParametersChange:
    """An operator's signed change of some parameters of the user's strategy; the others keep their values."""

    values: tuple[tuple[str, float], ...]
    """Pairs of name and value, sorted by name. The strategy decides which names and values are valid."""
    signed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator."""
    signature: bytes

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Return whether the signer is in `keys` (roster id to public key) and signed this change."""
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, _signed_parameters(self), self.signature)


def sign_parameters(
    values: Mapping[str, float], signed_ns: int, signer: int, sign: Callable[[bytes], bytes]
) -> ParametersChange:
    each = tuple(sorted((name, float(value)) for name, value in values.items()))
    bare = ParametersChange(each, signed_ns, signer, b"")
    return replace(bare, signature=sign(_signed_parameters(bare)))


def encode_parameters(change: ParametersChange) -> bytes:
    return _parameters_fields(change) + change.signature


def decode_parameters(data: bytes) -> ParametersChange:
    """Undo `encode_parameters` without checking the signature. Raises ValueError for invalid bytes."""
    try:
        values, signed_ns, signer = msgpack.unpackb(data[:-SIGNATURE_BYTES], use_list=False)
        if not all(is_parameter(name) and type(value) is float and isfinite(value) for name, value in values):
            raise TypeError("a change of strategy parameters has an invalid parameter name or value")
        if (type(signed_ns), type(signer)) != (int, int) or not 0 < len(values) <= PARAMETERS_MAX:
            raise TypeError(
                "invalid change of parameters: timestamp and signer must be integers, and there must be 1 to "
                f"{PARAMETERS_MAX} parameter values"
            )
        change = ParametersChange(values, signed_ns, signer, data[-SIGNATURE_BYTES:])
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise ValueError(f"invalid change of parameters ({len(data)} bytes): {error}") from error
    if encode_parameters(change) != data or list(values) != sorted(dict(values).items()):
        raise ValueError("a change of parameters is not canonically encoded")
    return change


def _signed_parameters(change: ParametersChange) -> bytes:
    return b"tradetui parameters" + _parameters_fields(change)


def _parameters_fields(change: ParametersChange) -> bytes:
    return bytes(msgpack.packb((change.values, change.signed_ns, change.signer)))


REASON_BYTES_MAX: Final = 200


class TradingState(StrEnum):
    ACTIVE = "active"
    REDUCING = "reducing"
    """Only orders that bring a position closer to zero are allowed."""
    HALTED = "halted"
    """No orders are allowed, and open orders are cancelled."""


STRICTNESS: Final = {TradingState.ACTIVE: 0, TradingState.REDUCING: 1, TradingState.HALTED: 2}


@dataclass(frozen=True, slots=True)
class TradingChange:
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

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Return whether the signer is in `keys` (roster id to public key) and signed this change."""
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, _signed_trading(self), self.signature)


def sign_trading(
    state: TradingState, pressed_ns: int, signer: int, reason: str, sign: Callable[[bytes], bytes]
) -> TradingChange:
    """Return a signed change, with `reason` truncated to `REASON_BYTES_MAX` bytes."""
    cut = reason.encode()[:REASON_BYTES_MAX].decode(errors="ignore")
    bare = TradingChange(state, pressed_ns, signer, cut, b"")
    return TradingChange(state, pressed_ns, signer, cut, sign(_signed_trading(bare)))


def encode_trading(change: TradingChange) -> bytes:
    return _trading_fields(change) + change.signature


def decode_trading(data: bytes) -> TradingChange:
    """Undo `encode_trading` without checking the signature. Raises ValueError for invalid bytes."""
    try:
        state, pressed_ns, signer, reason = msgpack.unpackb(data[:-SIGNATURE_BYTES])
        if (type(pressed_ns), type(signer), type(reason)) != (int, int, str):
            raise TypeError(
                "invalid change of the trading state: timestamp and signer must be integers, and the reason a string"
            )
        change = TradingChange(TradingState(state), pressed_ns, signer, reason, data[-SIGNATURE_BYTES:])
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise ValueError(f"invalid change of the trading state ({len(data)} bytes): {error}") from error
    if encode_trading(change) != data:
        raise ValueError("a change of the trading state is not canonically encoded")
    return change


def _signed_trading(change: TradingChange) -> bytes:
    return b"tradetui trading state" + _trading_fields(change)


def _trading_fields(change: TradingChange) -> bytes:
    return bytes(msgpack.packb((str(change.state), change.pressed_ns, change.signer, change.reason)))
