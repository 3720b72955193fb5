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
    """The toggles by name, as they are hashed, signed and stored.

    Later toggles, which follow the first ones, are left out while they have their defaults, so old logs keep their
    hashes.
    """
    defaults = type(toggles)().as_dict()
    return {
        name: value
        for position, (name, value) in enumerate(toggles.as_dict().items())
        if position < _TOGGLES_OF_RELEASE_0_1 or value != defaults.get(name)
    }


@dataclass(frozen=True, slots=True)
class ToggleChange:
    """All toggles as they are to be from now on."""

    toggles: Toggles
    switch: SwitchOrder | None
    """Order to switch to the mode in `toggles`; None if that mode was already running at signing."""
    signed_ns: int
    """Unix time, or later: behind every change that the signer knew of; a later change wins."""
    signer: int
    """Roster id of an operator."""
    signature: bytes

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Whether the signer is one of `keys` (id to public key) and signed this."""
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, _signed_toggles(self), self.signature)


def sign_toggles(
    toggles: Toggles, epoch: Epoch, signed_ns: int, signer: int, sign: Callable[[bytes], bytes]
) -> ToggleChange:
    """A change with its signature, and with the order to switch where `epoch`, the running one, is of another mode.

    Raises `SwitchError` where that epoch cannot become of the mode that `toggles` name.
    """
    mode = MODE_OF[toggles.consensus]
    switch = None if mode is epoch.mode else sign_switch(epoch, mode, signer, sign)
    bare = ToggleChange(toggles, switch, signed_ns, signer, b"")
    return replace(bare, signature=sign(_signed_toggles(bare)))


def encode_toggles(change: ToggleChange) -> bytes:
    return _toggles_fields(change) + change.signature


def decode_toggles(data: bytes) -> ToggleChange:
    """The inverse of `encode_toggles`; no signature is checked. Raises ValueError for other bytes."""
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
    """The inverse of `switch_fields`. Raises ValueError or TypeError for other values."""
    mode, author, signature = fields
    if type(author) is not int or type(signature) is not bytes or len(signature) != SIGNATURE_BYTES:
        raise TypeError("invalid switch order: expected a consensus mode, an author and a signature")
    return SwitchOrder(Mode(mode), author, signature)


def _signed_toggles(change: ToggleChange) -> bytes:
    return b"tradetui toggles" + _toggles_fields(change)


def _toggles_fields(change: ToggleChange) -> bytes:
    switch = None if change.switch is None else switch_fields(change.switch)
    return bytes(msgpack.packb((toggle_values(change.toggles), switch, change.signed_ns, change.signer)))


# An operator's signed word that changes the limits of a running swarm; the log makes it everybody's.
#
# Dated as changes of the toggles are. The gateway obeys it with the certificate of its entry, or by the word of f + 1
# voters that they applied it.


@dataclass(frozen=True, slots=True)
class LimitsChange:
    """All limits as they are from now on."""

    limits: Limits
    signed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator."""
    signature: bytes

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Whether the signer is one of `keys` (id to public key) and signed this."""
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, _signed_limits(self), self.signature)


def sign_limits(limits: Limits, signed_ns: int, signer: int, sign: Callable[[bytes], bytes]) -> LimitsChange:
    """A change with its signature."""
    bare = LimitsChange(limits, signed_ns, signer, b"")
    return LimitsChange(limits, signed_ns, signer, sign(_signed_limits(bare)))


def encode_limits(change: LimitsChange) -> bytes:
    return _limits_fields(change) + change.signature


def decode_limits(data: bytes) -> LimitsChange:
    """The inverse of `encode_limits`; the signature is not checked. Raises ValueError for other bytes."""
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


# An operator's signed word that changes parameters of the user's own strategy; the log makes it everybody's.
#
# Dated as changes of the toggles are.

PARAMETERS_MAX: Final = 100
"""In one change."""


@dataclass(frozen=True, slots=True)
class ParametersChange:
    """Some parameters as they are from now on; the others stay."""

    values: tuple[tuple[str, float], ...]
    """By name, in its order. Which names and values mean anything, the strategy says."""
    signed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator."""
    signature: bytes

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Whether the signer is one of `keys` (id to public key) and signed this."""
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, _signed_parameters(self), self.signature)


def sign_parameters(
    values: Mapping[str, float], signed_ns: int, signer: int, sign: Callable[[bytes], bytes]
) -> ParametersChange:
    """A change with its signature."""
    each = tuple(sorted((name, float(value)) for name, value in values.items()))
    bare = ParametersChange(each, signed_ns, signer, b"")
    return replace(bare, signature=sign(_signed_parameters(bare)))


def encode_parameters(change: ParametersChange) -> bytes:
    return _parameters_fields(change) + change.signature


def decode_parameters(data: bytes) -> ParametersChange:
    """The inverse of `encode_parameters`; the signature is not checked. Raises ValueError for other bytes."""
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


# ACTIVE, REDUCING, HALTED: what the swarm may order at all, and the signed word that changes it.
#
# An operator's signature makes the change, wherever it is heard: the gateway obeys a stricter state the moment it hears
# it, the log makes it everybody's. Back to a looser state leads only the log: the gateway wants its certificate, or the
# word of f + 1 voters. Changes are dated as those of the toggles, so a repeated or overtaken one changes nothing.

REASON_BYTES_MAX: Final = 200


class TradingState(StrEnum):
    ACTIVE = "active"
    REDUCING = "reducing"
    """Only orders that bring a position closer to zero."""
    HALTED = "halted"
    """No order; open ones are cancelled."""


STRICTNESS: Final = {TradingState.ACTIVE: 0, TradingState.REDUCING: 1, TradingState.HALTED: 2}


@dataclass(frozen=True, slots=True)
class TradingChange:
    """A signed change of the trading state."""

    state: TradingState
    pressed_ns: int
    """Timestamp of the signature; see `ToggleChange.signed_ns`."""
    signer: int
    """Roster id of an operator, or of the gateway."""
    reason: str
    signature: bytes

    def is_signed(self, keys: Mapping[int, bytes]) -> bool:
        """Whether the signer is one of `keys` (id to public key) and signed this."""
        key = keys.get(self.signer)
        return key is not None and verify_signature(key, _signed_trading(self), self.signature)


def sign_trading(
    state: TradingState, pressed_ns: int, signer: int, reason: str, sign: Callable[[bytes], bytes]
) -> TradingChange:
    """A change with its signature; a long reason is cut."""
    cut = reason.encode()[:REASON_BYTES_MAX].decode(errors="ignore")
    bare = TradingChange(state, pressed_ns, signer, cut, b"")
    return TradingChange(state, pressed_ns, signer, cut, sign(_signed_trading(bare)))


def encode_trading(change: TradingChange) -> bytes:
    return _trading_fields(change) + change.signature


def decode_trading(data: bytes) -> TradingChange:
    """The inverse of `encode_trading`; the signature is not checked. Raises ValueError for other bytes."""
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
