"""The short names of the toggles and their values, as screens and the table of results show them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from core.model.text.plain_text import plain
from core.model.toggles import (
    ANY_FIELD_OF_KEY,
    BASELINE,
    OPTIMISED,
    Consensus,
    DtwKernel,
    OwnSwitch,
    Serialization,
    Toggles,
    changed_keys,
    in_words,
    name_of,
    word_of,
)

NAME_OF_KEY = {
    "b": "batching",
    "s": "serialization",
    "m": "consensus",
    "o": "optimistic",
    "x": "streams",
    "z": "0-RTT",
    "p": "parallel orders",
    "c": "async confirm",
    "d": "DTW kernel",
}
_VALUES: Final[dict[object, str]] = {
    Serialization.MSGPACK: "MessagePack", Serialization.CAPNP: "Cap'n Proto", Serialization.MSGPACK_COLUMNS: "columns",
    Consensus.BFT: "Byzantine", Consensus.RAFT: "Raft",
    DtwKernel.BATCH: "SIMD", DtwKernel.TOPK: "pruned", DtwKernel.PYTHON: "Python",
}  # fmt: skip


def value_name(toggles: Toggles, key: str, own: Sequence[OwnSwitch] = (), *, is_short: bool = False) -> str:
    """Return a toggle's value as screens name it: `on`, `Byzantine`, or the word of the user's strategy.

    With `is_short`, a built-in value has at most 11 characters, and is clear only next to the toggle's name.
    """
    value = getattr(toggles, ANY_FIELD_OF_KEY[key])
    if value is Serialization.MSGPACK_COLUMNS and not is_short:
        return "MessagePack columns"
    return _VALUES.get(value) or plain(word_of(toggles, key, own))


def setting_name(toggles: Toggles, own: Sequence[OwnSwitch] = ()) -> str:
    """Name a swarm's setting by what is switched on, as in `batching + Cap'n Proto + Raft`.

    If it is shorter to say what the setting lacks, the name is like `all on but batching off`.
    """
    by_preset = plain(in_words(toggles, own))
    by_keys = " + ".join(option_name(toggles, key, own) for key in changed_keys(BASELINE, toggles))
    lacking = changed_keys(OPTIMISED, toggles)
    if by_keys and "m" in lacking:  # “All on but consensus Raft” would read as a setting without Raft.
        return by_keys
    return min(by_keys, by_preset, key=len) if by_keys else by_preset


def option_name(toggles: Toggles, key: str, own: Sequence[OwnSwitch] = ()) -> str:
    """Name a toggle's value so that it is clear alone: `batching`, `batching off`, `Raft`, `DTW pruned`."""
    value = value_name(toggles, key, own)
    if key in ("s", "m"):
        return value
    name = "DTW" if key == "d" else NAME_OF_KEY.get(key) or plain(name_of(key, own))
    return name if value == "on" else f"{name} {value}"
