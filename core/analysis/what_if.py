"""The most that a toggle could gain, by Amdahl's law, before it is tried.

The projection reduces the exclusive time of the spans that the toggle acts on, and leaves the rest. It is an upper
limit: no toggle reaches it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from math import inf, nan

from core.analysis.statistics import SpanTable
from core.model.loop import SWARM_SPANS, UNTIMED, SpanTree
from core.model.records import SwarmSnapshot
from core.model.spans import NAMES
from core.model.toggles import ANY_FIELD_OF_KEY, SWITCH_OF_KEY, Consensus, DtwKernel, Serialization, Toggles, pressed
from core.model.tries import TryResult

ACTS_ON: dict[str, tuple[str, ...]] = {
    "b": ("quic_coordination",),
    "s": ("quic_message_serialization",),
    "m": ("quic_consensus",),
    "o": ("order_validation", "order_placement"),
    "x": ("quic_network_send", "quic_consensus"),
    "z": (),
    "p": ("order_placement", "order_confirmation"),
    "c": ("order_placement", "order_confirmation"),
    "d": ("pattern_matching_dtw_single",),
}
"""The spans, including their nested spans, in which each toggle saves time. 0-RTT (`z`) helps only on reconnect."""

_RANK: dict[str, int] = {
    Serialization.MSGPACK: 0,
    Serialization.CAPNP: 1,
    Serialization.MSGPACK_COLUMNS: 1,
    Consensus.BFT: 0,
    # Also matches `DtwKernel.AUTO`, which has the same string and is never faster than the kernel that it selects.
    Consensus.AUTO: 1,
    Consensus.RAFT: 2,
    DtwKernel.PYTHON: 0,
    DtwKernel.NUMBA: 1,
    DtwKernel.BATCH: 2,
    DtwKernel.TOPK: 3,
}
"""Rank of each toggle value by intended speed; higher is faster. Unlisted values have rank 1."""


@dataclass(frozen=True, slots=True)
class Projection:
    """An upper bound on a speed-up (`ratio`), and the assumption behind it."""

    ratio: float
    assumption: str


def family(name: str) -> tuple[str, ...]:
    """Return the span and all its nested spans. For a span of the user's strategy, return only that span."""
    return SWARM_SPANS.family(name)


def acts_on(key: str, spans: Iterable[str]) -> tuple[str, ...]:
    """Return the spans that the toggle `key` affects.

    A switch of the user's strategy is assumed to affect all of the strategy's own spans among `spans`.
    """
    if key not in SWITCH_OF_KEY:
        return ACTS_ON[key]
    return tuple(name for name in spans if name not in NAMES and name != UNTIMED)


def amdahl(share: float, speedup: float) -> float:
    """Return the overall speed-up if `share` (0 to 1) of the time becomes `speedup` times as fast (Amdahl 1967)."""
    remaining = 1.0 - share + share / speedup
    return 1.0 / remaining if remaining > 0.0 else inf


def shares(table: SpanTable) -> dict[str, float]:
    """Return each span's share of wall time, summing the exclusive times of the span and its nested spans."""
    own = {row.name: row.exclusive_share for row in table.rows}
    return {name: sum(own[each] for each in table.tree.family(name)) for name in table.tree.names}


def is_sequential(tree: SpanTree, name: str) -> bool:
    """Return whether Amdahl's law holds for a span: neither it nor an enclosing span runs concurrently with another.

    Halving a span gains almost nothing if a wait of similar length runs concurrently.
    """
    return name not in tree or not any(tree[each].overlaps for each in (name, *tree.ancestors(name)))


def try_lines(result: TryResult, tree: SpanTree) -> list[str]:
    """Return the report lines of a `--try`. If the function overlaps other spans, its overall gain is only a bound."""
    if is_sequential(tree, result.old) or result.share is None:
        return result.lines()
    bound = "; the change may be smaller, because it overlaps other stages: run an experiment to measure it"
    return [line + bound * (line == result.total_words()) for line in result.lines()]


def limit_without(table: SpanTable, names: Sequence[str]) -> Projection:
    """Return a program's speed-up if the spans `names` took no time.

    The ratio is NaN if any of them was not timed or runs concurrently with another span.
    """
    tree = table.tree
    if not all(name in tree and name != tree.root and is_sequential(tree, name) for name in names):
        return Projection(nan, "")
    gone = {each for name in names for each in tree.family(name)}
    share = sum(row.exclusive_share for row in table.rows if row.name in gone)
    return Projection(amdahl(share, inf), "if the old code took no time") if share else Projection(nan, "")


def remaining(
    own: Mapping[str, float], toggles: Toggles, keys: Sequence[str], batch_max: int, orders_in_flight: int
) -> tuple[dict[str, float], str]:
    """Return each span's projected exclusive time after pressing `keys`, in the unit of `own`, and the assumptions.

    Batching divides coordination by `batch_max`, and parallel orders divide placement by `orders_in_flight`. Other
    toggles are assumed to save all the time of their spans. A key that selects a slower value, such as that of a toggle
    that is already on, saves nothing.
    """
    factors = {"b": batch_max, "p": orders_in_flight}
    left = dict(own)
    gone = {span for key in keys if key not in factors and not _is_on(toggles, key) for span in acts_on(key, own)}
    said = []
    for key in keys:
        if _is_on(toggles, key):
            said.append(f"{key} is on already")
            continue
        for span in acts_on(key, own):
            for each in family(span):
                left[each] = min(left[each], own[each] / factors.get(key, inf))
            if key not in factors:
                said.append(f"{span} gone")
            elif span not in gone:
                said.append(f"{span} ÷{factors[key]}")
        if key in SWITCH_OF_KEY:
            left["quic_coordination"] = 0.0
            said.append("no wait for the peers that also run it")
    return left, ", ".join(dict.fromkeys(said)) or "no effect on a cycle"


def _is_on(toggles: Toggles, key: str) -> bool:
    return rank(pressed(toggles, key), key) < rank(toggles, key)


def rank(toggles: Toggles, key: str) -> int:
    """Return the rank of a toggle's value among its possible values; a higher rank is meant to be faster."""
    value = getattr(toggles, ANY_FIELD_OF_KEY[key])
    return int(value) if isinstance(value, bool) else _RANK.get(value, 1)


def batch_of(batch_max: int, snapshot: SwarmSnapshot) -> int:
    """Return the number of proposals per batch with batching on: all those of a cycle, up to `batch_max`."""
    decisions = snapshot.cycles[-1].decisions_committed if snapshot.cycles else 0
    return min(batch_max, decisions or batch_max)


def what_if(
    table: SpanTable, toggles: Toggles, keys: Sequence[str], batch_max: int, orders_in_flight: int
) -> Projection:
    """Return the largest speed-up from pressing all `keys`, given a profile taken under `toggles`; see `remaining`."""
    own = {row.name: row.exclusive_share for row in table.rows}
    left, said = remaining(own, toggles, keys, batch_max, orders_in_flight)
    rest = sum(left.values()) / (sum(own.values()) or 1.0)
    return Projection(1.0 / rest if rest > 0.0 else inf, said)
