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
"""The spans, each with what is nested in it, in which a toggle saves time. 0-RTT saves only at a reconnect."""

_RANK: dict[str, int] = {
    Serialization.MSGPACK: 0,
    Serialization.CAPNP: 1,
    Serialization.MSGPACK_COLUMNS: 1,
    Consensus.BFT: 0,
    # the text of `DtwKernel.AUTO` too, which is never faster than the one that it takes
    Consensus.AUTO: 1,
    Consensus.RAFT: 2,
    DtwKernel.PYTHON: 0,
    DtwKernel.NUMBA: 1,
    DtwKernel.BATCH: 2,
    DtwKernel.TOPK: 3,
}
"""What is meant to be the faster of two values of a toggle; equal where neither is. Others count as 1."""


@dataclass(frozen=True, slots=True)
class Projection:
    """`ratio` times as fast at most; `assumption` says what was taken for granted."""

    ratio: float
    assumption: str


def family(name: str) -> tuple[str, ...]:
    """The span and everything nested in it; of one that a strategy has, itself."""
    return SWARM_SPANS.family(name)


def acts_on(key: str, spans: Iterable[str]) -> tuple[str, ...]:
    """`ACTS_ON`; a switch of a strategy acts on that strategy, whose spans are among `spans`."""
    if key not in SWITCH_OF_KEY:
        return ACTS_ON[key]
    return tuple(name for name in spans if name not in NAMES and name != UNTIMED)


def amdahl(share: float, speedup: float) -> float:
    """Whole / remaining time when the part `share` (0 to 1) of it is `speedup` times as fast (Amdahl 1967)."""
    remaining = 1.0 - share + share / speedup
    return 1.0 / remaining if remaining > 0.0 else inf


def shares(table: SpanTable) -> dict[str, float]:
    """Share of wall time by span name, with everything nested in it, from exclusive times."""
    own = {row.name: row.exclusive_share for row in table.rows}
    return {name: sum(own[each] for each in table.tree.family(name)) for name in table.tree.names}


def is_sequential(tree: SpanTree, name: str) -> bool:
    """Return whether Amdahl's law holds for a span: neither it nor a span around it runs concurrently with another.

    Beside an almost equal wait, halving a span gains nearly nothing, whatever its own time suggests.
    """
    return name not in tree or not any(tree[each].overlaps for each in (name, *tree.ancestors(name)))


def try_lines(result: TryResult, tree: SpanTree) -> list[str]:
    """Return `result.lines()`, without a figure for the total time if Amdahl's law does not hold for the function."""
    if is_sequential(tree, result.old):
        return result.lines()
    unknown = "effect on total time unknown: the old function overlaps other stages; run an experiment to measure it"
    return [unknown if line == result.total_words() else line for line in result.lines()]


def limit_without(table: SpanTable, names: Sequence[str]) -> Projection:
    """Return the speed-up of a program if these spans took no time; NaN if one is not timed or not sequential."""
    tree = table.tree
    if not all(name in tree and name != tree.root and is_sequential(tree, name) for name in names):
        return Projection(nan, "")
    gone = {each for name in names for each in tree.family(name)}
    share = sum(row.exclusive_share for row in table.rows if row.name in gone)
    return Projection(amdahl(share, inf), "if the old code took no time") if share else Projection(nan, "")


def remaining(
    own: Mapping[str, float], toggles: Toggles, keys: Sequence[str], batch_max: int, orders_in_flight: int
) -> tuple[dict[str, float], str]:
    """What the projection leaves of each span's own time, in the unit of `own`, and what it takes for granted.

    Batching divides coordination by `batch_max` and parallel orders divide placement by `orders_in_flight`; the other
    toggles are credited with all the time of their spans. Keys that go to a slower value when pressed, as those that
    are on already do, save nothing.
    """
    factor = {"b": (float(batch_max), f"÷{batch_max}"), "p": (float(orders_in_flight), f"÷{orders_in_flight}")}
    left = dict(own)
    said = []
    for key in keys:
        if rank(pressed(toggles, key), key) < rank(toggles, key):
            said.append(f"{key} is on already")
            continue
        speedup, word = factor.get(key, (inf, "gone"))
        for span in acts_on(key, own):
            for each in family(span):
                left[each] = min(left[each], own[each] / speedup)
            said.append(f"{span} {word}")
        if key in SWITCH_OF_KEY:
            left["quic_coordination"] = 0.0
            said.append("no wait for the peers, which run it too")
    # Of a span that is gone it says nothing that it is divided, too.
    said = [each for each in said if " ÷" not in each or f"{each.partition(' ')[0]} gone" not in said]
    return left, ", ".join(dict.fromkeys(said)) or "nothing in a cycle"


def rank(toggles: Toggles, key: str) -> int:
    """Return the rank of a toggle's value among its possible values; a higher rank is meant to be faster."""
    value = getattr(toggles, ANY_FIELD_OF_KEY[key])
    return int(value) if isinstance(value, bool) else _RANK.get(value, 1)


def batch_of(batch_max: int, snapshot: SwarmSnapshot) -> int:
    """How many proposals travel together with batching on: all of a cycle, where they fit."""
    decisions = snapshot.cycles[-1].decisions_committed if snapshot.cycles else 0
    return min(batch_max, decisions or batch_max)


def what_if(
    table: SpanTable, toggles: Toggles, keys: Sequence[str], batch_max: int, orders_in_flight: int
) -> Projection:
    """The limit for `keys` all together, from a profile that ran under `toggles`; see `remaining`."""
    own = {row.name: row.exclusive_share for row in table.rows}
    left, said = remaining(own, toggles, keys, batch_max, orders_in_flight)
    rest = sum(left.values()) / (sum(own.values()) or 1.0)
    return Projection(1.0 / rest if rest > 0.0 else inf, said)
