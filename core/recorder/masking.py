"""Masks URLs in what is read from a recording: earlier releases recorded the address of a news feed with its key."""

from __future__ import annotations

import functools
from typing import Any, Final

import duckdb
import msgpack
import msgspec

from core.runtime.masking import mask_text, mask_values

_MASKED_COLUMNS: Final = {"events": ("text", "mask_text"), "states": ("state", "mask_state")}


def mask_state(packed: bytes) -> bytes:
    """Mask the URLs in a state of the swarm, a MessagePack map. Raises ValueError for anything else."""
    if b"://" not in packed:
        return packed
    fields = msgspec.msgpack.decode(packed, type=dict[str, msgspec.Raw])
    return msgspec.msgpack.encode({name: msgspec.Raw(_mask_field(bytes(raw))) for name, raw in fields.items()})


@functools.lru_cache(maxsize=32)
def _mask_field(packed: bytes) -> bytes:
    """Mask the URLs in one MessagePack field. Cached, because most fields repeat in nearly every state."""
    return bytes(msgpack.packb(mask_values(msgpack.unpackb(packed)))) if b"://" in packed else packed


def masked_query(connection: duckdb.DuckDBPyConnection, table: str) -> str:
    """Return a query for all of `table` with its URLs masked. Call it once per connection and table."""
    if table not in _MASKED_COLUMNS:
        return f"SELECT * FROM {table}"
    column, name = _MASKED_COLUMNS[table]
    function: Any = mask_state if table == "states" else lambda text: mask_text(text)
    kind = connection.sqltype("BLOB" if table == "states" else "VARCHAR")
    name = f"{name}_{id(connection)}"  # connections to one file share their functions
    connection.create_function(name, function, [kind], kind)
    return f"SELECT * REPLACE ({name}({column}) AS {column}) FROM {table}"
