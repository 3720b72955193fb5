"""Checks an encoded payload against a state."""

from core.model.state.entries import PayloadError, decode
from core.model.state.machine import SwarmState


def content_is_valid(state: SwarmState, payload: bytes, *, signatures: bool) -> bool:
    """Return whether a payload is well formed, and passes `SwarmState.value_is_valid`."""
    try:
        value = decode(payload)
    except PayloadError:
        return False
    return state.value_is_valid(value, state.membership, signatures)
