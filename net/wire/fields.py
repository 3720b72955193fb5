"""Describes the fields of each message from its dataclass. The codecs are derived from these descriptions."""

from __future__ import annotations

import types
from collections.abc import Callable
from dataclasses import dataclass, fields, is_dataclass
from enum import IntEnum
from functools import cache
from typing import Any, Final, Literal, Union, get_args, get_origin, get_type_hints

from net import messages
from net.wire.errors import COUNT_MAX, UINT64_MAX, WireError

Shape = Literal["uint", "bool", "enum", "bytes", "record"]


@dataclass(frozen=True, slots=True)
class FieldType:
    """The type of one message field: an element shape that may be repeated (`many`) or, for records, `optional`."""

    name: str
    shape: Shape
    element: type
    many: bool = False
    optional: bool = False


@cache
def message_fields(kind: type) -> tuple[FieldType, ...]:
    """Return the fields of a message dataclass in order; raise TypeError if a field's type cannot be encoded."""
    hints = get_type_hints(kind, vars(messages))
    return tuple(_field_type(kind, field.name, hints[field.name]) for field in fields(kind))


def _field_type(owner: type, name: str, hint: Any) -> FieldType:
    many = optional = False
    arguments = get_args(hint)
    if get_origin(hint) is tuple and len(arguments) == 2 and arguments[1] is Ellipsis:
        many, hint = True, arguments[0]
    elif get_origin(hint) in (Union, types.UnionType) and len(arguments) == 2 and type(None) in arguments:
        optional = True
        hint = arguments[0] if arguments[1] is type(None) else arguments[1]
    shape = _shape(hint)
    if shape is None or (optional and shape != "record"):
        raise TypeError(f"{owner.__name__}.{name}: the wire format cannot encode type {hint}")
    return FieldType(name, shape, hint, many, optional)


def _shape(hint: Any) -> Shape | None:
    if hint is bool:
        return "bool"
    if hint is int:
        return "uint"
    if hint is bytes:
        return "bytes"
    if isinstance(hint, type) and issubclass(hint, IntEnum):
        return "enum"
    if isinstance(hint, type) and is_dataclass(hint):
        return "record"
    return None


Check = Callable[[Any], Any]


def _check_uint(value: Any) -> int:
    if type(value) is not int or not 0 <= value <= UINT64_MAX:
        raise WireError(f"invalid message field: {value!r:.40} is not an unsigned 64-bit integer")
    return value


def _check_bool(value: Any) -> bool:
    if type(value) is not bool:
        raise WireError(f"invalid message field: {value!r:.40} is not a boolean")
    return value


def _check_bytes(value: Any) -> bytes:
    if type(value) is not bytes:
        raise WireError(f"invalid message field: {value!r:.40} is not a byte string")
    return value


def enum_check(kind: type) -> Check:
    """Return a function that converts an integer to a member of the enum `kind`, or raises WireError."""
    members = {int(member): member for member in kind}  # type: ignore[attr-defined]

    def check(value: Any) -> Any:
        if type(value) is not int or value not in members:
            raise WireError(f"invalid message field: {value!r:.40} is not a valid {kind.__name__}")
        return members[value]

    return check


_SCALAR: Final[dict[str, Check]] = {"uint": _check_uint, "bool": _check_bool, "bytes": _check_bytes}


def decoder_of(field: FieldType, record: Callable[[type], Check]) -> Check:
    """Return a function that validates a decoded plain value and converts it to `field`'s type, or raises WireError.

    `record` returns the decoder for a nested dataclass.
    """
    if field.shape == "record":
        one = record(field.element)
    elif field.shape == "enum":
        one = enum_check(field.element)
    else:
        one = _SCALAR[field.shape]
    if field.many:
        return _many(one)
    return _optional(one) if field.optional else one


def _many(one: Check) -> Check:
    def check(value: Any) -> tuple[Any, ...]:
        if type(value) is not list or len(value) > COUNT_MAX:
            raise WireError(f"invalid message field: expected a list of at most {COUNT_MAX} elements")
        return tuple([one(element) for element in value])

    return check


def _optional(one: Check) -> Check:
    def check(value: Any) -> Any:
        return None if value is None else one(value)

    return check


def encoder_of(field: FieldType, record: Callable[[type], Check]) -> Check | None:
    """Return a function that converts `field`'s value to plain lists and scalars; None if it needs no conversion."""
    if field.shape != "record":
        return None
    one = record(field.element)
    if field.many:
        return lambda value: [one(element) for element in value]
    return _optional(one) if field.optional else one
