"""The baseline MessagePack codec: every message, and every record in it, is a map with field names."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any

import msgpack

from net.messages import Application
from net.wire.errors import WireError
from net.wire.fields import Check, decoder_of, encoder_of, message_fields
from net.wire.layouts import maps_as_records, rows_as_maps, unpack


@cache
def _to_map(kind: type) -> Check:
    """Return a function that converts a message of `kind` to a dictionary of plain values."""
    steps = [(field.name, encoder_of(field, _to_map)) for field in message_fields(kind)]

    def convert(message: Any) -> dict[str, Any]:
        return {name: getattr(message, name) if step is None else step(getattr(message, name)) for name, step in steps}

    return convert


@cache
def _from_map(kind: type) -> Check:
    """Return a function that converts a dictionary of plain values to a message of `kind`, or raises WireError."""
    steps = [(field.name, decoder_of(field, _from_map)) for field in message_fields(kind)]

    def convert(values: Any) -> Any:
        if type(values) is not dict or len(values) != len(steps):
            raise WireError(f"cannot decode {kind.__name__}: expected a map of {len(steps)} fields")
        try:
            return kind(*[step(values[name]) for name, step in steps])
        except KeyError as error:
            raise WireError(f"cannot decode {kind.__name__}: field {error} is missing") from error

    return convert


def encode(message: Any) -> bytes:
    kind: Any = type(message)
    values = _to_map(kind)(message)
    if kind is Application:
        values["records"] = rows_as_maps(message.layout, message.records)
    return pack(values)


def decode(kind: type, data: bytes) -> Any:
    values = unpack(data)
    if kind is Application and type(values) is dict and type(values.get("layout")) is int:
        values["records"] = maps_as_records(values["layout"], values.get("records"))
    return _from_map(kind)(values)


_packer: Callable[[Any], bytes] = msgpack.Packer(autoreset=True).pack


def pack(values: Any) -> bytes:
    """Encode plain values as MessagePack; raise WireError if one does not fit."""
    try:
        return _packer(values)
    except (ValueError, TypeError, OverflowError) as error:
        raise WireError(f"a value does not fit MessagePack: {error}") from error
