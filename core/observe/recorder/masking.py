"""Masks what is read from a recording: earlier releases recorded a news feed's key, and a program's arguments."""

from __future__ import annotations

import functools
import re
from typing import Any, Final

import duckdb
import msgpack
import msgspec

from core.model.text.masking import mask_stored_command, mask_text, mask_values

_MASKED_COLUMNS: Final = {"events": ("text", "mask_event"), "states": ("state", "mask_state")}
_PROGRAM_EVENT: Final = re.compile(r"((?:started|attaching to) process \d+: )(.*)", re.DOTALL)


def mask_event(text: str) -> str:
    """Mask the URLs in an event's text, and the arguments in the event that names a profiled program."""
    if found := _PROGRAM_EVENT.fullmatch(text):
        return found[1] + mask_stored_command(found[2])
    return mask_text(text)


def mask_state(packed: bytes) -> bytes:
    """Mask the URLs and the command in a state, a MessagePack map. Raises ValueError for anything else."""
    if b"://" not in packed and b"command" not in packed:
        return packed
    fields = msgspec.msgpack.decode(packed, type=dict[str, msgspec.Raw])
    masked = {name: _mask_field(bytes(raw)) for name, raw in fields.items()}
    if "program" in masked:
        masked["program"] = _mask_program(masked["program"])
    return msgspec.msgpack.encode({name: msgspec.Raw(value) for name, value in masked.items()})


def _mask_program(packed: bytes) -> bytes:
    fields = msgspec.msgpack.decode(packed, type=dict[str, msgspec.Raw] | None)
    if fields is None or "command" not in fields:
        return packed
    command = msgspec.msgpack.decode(fields["command"], type=str)
    return msgspec.msgpack.encode(fields | {"command": mask_stored_command(command)})


@functools.lru_cache(maxsize=32)
def _mask_field(packed: bytes) -> bytes:
    """Mask the URLs in one MessagePack field. Cached, because most fields repeat in nearly every state."""
    return bytes(msgpack.packb(mask_values(msgpack.unpackb(packed)))) if b"://" in packed else packed


def masked_query(connection: duckdb.DuckDBPyConnection, table: str) -> str:
    """Return a query for all of `table` with its secrets masked. Call it once per connection and table."""
    if table not in _MASKED_COLUMNS:
        return f"SELECT * FROM {table}"
    column, name = _MASKED_COLUMNS[table]
    function: Any = mask_state if table == "states" else mask_event
    kind = connection.sqltype("BLOB" if table == "states" else "VARCHAR")
    name = f"{name}_{id(connection)}"  # connections to one file share their functions
    connection.create_function(name, function, [kind], kind)
    return f"SELECT * REPLACE ({name}({column}) AS {column}) FROM {table}"
