"""`python -m tests.bench wire`: times each codec on record arrays by size, and on messages by kind.

Each figure is one call of the product's codec, from and to the same in-memory value. Row-by-row Cap'n Proto, which the
product does not use, is included to show that the gain comes from the layout, not the library.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import capnp
import msgpack
import numpy as np
from numpy.typing import NDArray

from core.lab.bench.harness import Rows, Run, Side, alternate, timed
from core.lab.bench.rows import Row, row_of_pairs
from core.model.proposals import PROPOSAL_DTYPE
from core.model.state.entries import PROPOSAL_LAYOUT
from net.messages import (
    AppendEntries,
    AppendEntriesReply,
    Application,
    Channel,
    Entry,
    EntryKind,
    Message,
    Phase,
    Propose,
    Vote,
)
from net.wire.codec import decode, encode
from net.wire.kinds import CodecKind
from net.wire.layouts import decode_records, encode_records

SIZES: Final = (1, 16, 256, 4_096)
READ_COLUMNS: Final = ("instrument", "side", "limit_price")
SLICE_US: Final = 4_000
"""Approximate run time of each codec in each round."""
MAPS: Final = "MessagePack maps"

Call = Callable[[], object]


def proposals(count: int) -> NDArray[np.void]:
    """Return a record array of `count` proposals with values of realistic magnitude."""
    rng = np.random.default_rng(20_120_614)
    rows = np.zeros(count, PROPOSAL_DTYPE)
    rows["step"] = 1_234
    rows["quantity"] = rng.integers(0, 5_000, count)
    rows["limit_price"] = rng.integers(1_000, 500_000, count)
    rows["target"] = rng.integers(-5_000, 5_000, count)
    rows["confidence"] = rng.random(count, np.float32)
    rows["instrument"] = np.arange(count) % 20
    rows["side"] = rng.integers(-1, 2, count)
    rows["reason"] = rng.integers(0, 7, count)
    return rows


def messages(entry_counts: tuple[int, ...] = (1, 16, 256)) -> dict[str, Message]:
    """Return a sample of each kind of message that a round sends, keyed by name."""
    signature, digest = b"s" * 64, b"d" * 32
    found: dict[str, Message] = {
        "Vote": Vote(3, Phase.NOTARIZE, 17, 1_000, digest, 2, signature),
        "Propose": Propose(3, 17, 1_000, digest, EntryKind.DATA, bytes(1_024), 0, signature),
        "AppendEntriesReply": AppendEntriesReply(3, 17, 2, True, 1_000, 0, 99, True),
    }
    for count in entry_counts:
        entries = tuple(Entry(1_000 + k, 17, EntryKind.DATA, bytes(200)) for k in range(count))
        found[f"AppendEntries.{count}"] = AppendEntries(3, 17, 0, 999, 17, 998, 99, entries)
    rows = proposals(20)
    found["Application.20"] = Application(Channel.OPINION, 1, 7, 1_234, PROPOSAL_LAYOUT, rows.tobytes(), b"")
    return found


async def bench_wire(run: Run, rounds: int) -> Rows:
    run.title = "encoding and decoding time of each codec, in µs per call"
    run.settings = {"rounds": rounds, "record_bytes": PROPOSAL_DTYPE.itemsize, "read_columns": READ_COLUMNS}
    for size in SIZES:
        run.say(f"measuring arrays of {size:,} records")
        array = proposals(size)
        candidates = {
            "columns": _record_calls(array, CodecKind.CAPNP),
            "msgpack_columns": _record_calls(array, CodecKind.MSGPACK_COLUMNS),
            "capnp_rows": _capnp_row_calls(array),
            # The baseline without validation: the cost for a program that trusts its peers.
            "bare_maps": _bare_map_calls(array),
        }
        for label, calls in candidates.items():
            yield await _compare(f"codec.{label}.{size}", calls, _record_calls(array, CodecKind.MSGPACK), rounds)
    for name, message in messages().items():
        for codec, label in ((CodecKind.CAPNP, "capnp"), (CodecKind.MSGPACK_COLUMNS, "msgpack_columns")):
            ours, maps = _message_calls(message, codec), _message_calls(message, CodecKind.MSGPACK)
            yield await _compare(f"message.{label}.{name}", ours, maps, rounds)


def _record_calls(array: NDArray[np.void], codec: CodecKind) -> dict[str, Call]:
    data = encode_records(array, codec)

    def read() -> list[NDArray[Any]]:
        decoded = decode_records(data, PROPOSAL_LAYOUT)
        return [np.ascontiguousarray(decoded[name]) for name in READ_COLUMNS]

    return {
        "": lambda: decode_records(encode_records(array, codec), PROPOSAL_LAYOUT),
        ".encode": lambda: encode_records(array, codec),
        ".decode": lambda: decode_records(data, PROPOSAL_LAYOUT),
        ".read": read,
    }


def _bare_map_calls(array: NDArray[np.void]) -> dict[str, Call]:
    names = PROPOSAL_DTYPE.names or ()
    pack, unpack = msgpack.Packer(autoreset=True).pack, msgpack.unpackb

    def write() -> Any:
        return pack([dict(zip(names, row, strict=True)) for row in array.tolist()])

    def parse(data: bytes) -> NDArray[np.void]:
        return np.array([tuple([row[name] for name in names]) for row in unpack(data)], PROPOSAL_DTYPE)

    def read() -> list[NDArray[Any]]:
        rows = unpack(data)
        return [np.array([row[name] for row in rows], PROPOSAL_DTYPE[name]) for name in READ_COLUMNS]

    data = write()
    return {"": lambda: parse(write()), ".encode": write, ".decode": lambda: parse(data), ".read": read}


def _capnp_row_calls(array: NDArray[np.void]) -> dict[str, Call]:
    schema: Any = capnp.load(str(Path(__file__).with_name("proposals.capnp")), imports=[])
    names = PROPOSAL_DTYPE.names or ()
    spelled = {name: "limitPrice" if name == "limit_price" else name for name in names}

    def write() -> bytes:
        message = schema.Proposals.new_message()
        rows = message.init("rows", len(array))
        for target, row in zip(rows, array.tolist(), strict=True):
            for name, value in zip(names, row, strict=True):
                setattr(target, spelled[name], value)
        return bytes(message.to_bytes())

    def parse(data: bytes) -> NDArray[np.void]:
        with schema.Proposals.from_bytes(data) as message:
            rows = [tuple([getattr(row, spelled[name]) for name in names]) for row in message.rows]
        return np.array(rows, PROPOSAL_DTYPE)

    def read() -> list[NDArray[Any]]:
        with schema.Proposals.from_bytes(data) as message:
            return [
                np.array([getattr(row, spelled[name]) for row in message.rows], PROPOSAL_DTYPE[name])
                for name in READ_COLUMNS
            ]

    data = write()
    return {"": lambda: parse(write()), ".encode": write, ".decode": lambda: parse(data), ".read": read}


def _message_calls(message: Message, codec: CodecKind) -> dict[str, Call]:
    data = encode(message, codec)
    return {
        "": lambda: decode(encode(message, codec)),
        ".encode": lambda: encode(message, codec),
        ".decode": lambda: decode(data),
    }


async def _compare(name: str, ours: dict[str, Call], maps: dict[str, Call], rounds: int) -> list[Row]:
    """Time each operation in `ours`, such as `.encode`, against its counterpart in `maps`, in µs per call."""
    rows = []
    for step, call in ours.items():
        us = await alternate({"ours": await _sliced(call), MAPS: await _sliced(maps[step])}, rounds)
        rows.append(row_of_pairs(name + step, "µs", us["ours"], MAPS, us[MAPS]))
    return rows


async def _sliced(call: Call) -> Side[float]:
    """Return a function that times `call` repeated for about `SLICE_US`, so that clock resolution does not matter."""
    call()
    count = 1
    while (us := await timed(call, count)()) * count < SLICE_US / 4:
        count *= 4
    return timed(call, max(1, round(SLICE_US / us)))
