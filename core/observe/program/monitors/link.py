"""The messages between a collector and its monitors: length-prefixed MessagePack on a Unix socket."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from enum import StrEnum
from typing import Any, Final, TypeVar

import msgspec

from core.model.messages import plain_number
from core.model.program import ProgramStatus
from core.model.toggles import Toggles
from core.model.traced_cycles import TracedCycle
from net.bounded import MIB

MESSAGE_BYTES_MAX: Final = 64 * MIB
_LENGTH_BYTES: Final = 4
_ENCODER: Final = msgspec.msgpack.Encoder(enc_hook=plain_number)

Message = TypeVar("Message")


class Action(StrEnum):
    SET_TOGGLES = "set toggles"
    TRACE = "trace"
    SAMPLE = "sample"
    STOP = "stop"
    CHOOSE_CYCLE = "choose cycle"


@dataclass(frozen=True, slots=True)
class Request:
    """A monitor's request to the collector; the response repeats its `number`."""

    number: int
    action: Action
    toggles: Toggles | None = None
    seconds: float = 0.0
    name: str = ""


@dataclass(frozen=True, slots=True)
class Update:
    """The program's state, with the cycles and traced cycles that this monitor has not received yet."""

    program: ProgramStatus
    taken_ns: int
    toggles: Toggles
    cycles_total: int
    captions: tuple[str, ...]
    cycles: list[dict[str, Any]]
    traced: tuple[TracedCycle, ...] = ()


@dataclass(frozen=True, slots=True)
class Push:
    """A message from the collector: either a state update, or the response to the request `number`."""

    update: Update | None = None
    number: int = 0
    value: Any = None
    error: str = ""


def send(writer: asyncio.StreamWriter, message: Request | Push) -> None:
    """Queue a message; the caller drains the writer."""
    body = _ENCODER.encode(message)
    writer.write(len(body).to_bytes(_LENGTH_BYTES, "big") + body)


async def receive(reader: asyncio.StreamReader, kind: type[Message]) -> Message:
    """Return the next message. Raises ConnectionError if the link has closed or carries anything else."""
    try:
        size = int.from_bytes(await reader.readexactly(_LENGTH_BYTES), "big")
        if size > MESSAGE_BYTES_MAX:
            raise ConnectionError(f"a message of {size:,} bytes is too large")
        return msgspec.msgpack.decode(await reader.readexactly(size), type=kind)
    except (asyncio.IncompleteReadError, msgspec.DecodeError) as error:
        raise ConnectionError(str(error)) from None
