"""The most that a toggle could gain, by Amdahl's law, before it is tried.

The projection reduces the exclusive time of the spans that the toggle acts on, and leaves the rest. It is an upper
limit: no toggle reaches it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import reduce
from math import inf, nan

from core.model.loop import SWARM_SPANS, UNTIMED, SpanTree
from core.model.records import CycleRecord
from core.model.spans import NAMES
from core.model.toggles import ANY_FIELD_OF_KEY, SWITCH_OF_KEY, Consensus, DtwKernel, Serialization, Toggles, pressed
from core.model.tries import TryResult
from core.observe.analysis.cycle_model import fit_model, with_fewer_bytes
from core.observe.analysis.link_bytes import link_times
from core.observe.analysis.stages import ACTS_ON, plain_name
from core.observe.analysis.statistics import SpanTable
from net.transport.udp import PLAIN, LinkModel

BACKPRESSURE = "order_backpressure"
BACKLOG_SHARE_MIN = 0.05
"""From this share of the cycle, the first screen and the report name the wait for the gateway's backlog."""
OPINIONS = "quic_coordination"
"""The span whose exclusive time is the wait for the peers' opinions."""
ENCODING = "quic_message_serialization"
OTHER_ENCODERS = 2
"""The span covers only the leader, which also waits for a peer and the gateway. Neither encodes or decodes more."""
VENUE_SHARE_MIN = 0.75
"""Share of an order's estimated time at the venue that no toggle saves. The estimate includes the gateway's journal."""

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


def shortened_spans(key: str, after: Toggles, spans: Iterable[str]) -> tuple[str, ...]:
    """Return every span whose exclusive time `key` can shorten, if pressing it leads to the toggles `after`."""
    found = tuple(each for span in acts_on(key, spans) for each in family(span))
    # In a single round, the peers judge during the vote.
    if after.optimistic_execution and key == "o":
        return (OPINIONS, "quic_network_send")
    return found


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
    after = reduce(pressed, keys, toggles)
    left = dict(own)
    said = []
    for key in keys:
        if _is_on(toggles, key):
            said.append(f"{key} is on already")
            continue
        spans = shortened_spans(key, after, own)
        factor = {"b": batch_max, "p": orders_in_flight}.get(key, inf)
        for span in own.keys() & spans:
            left[span] = min(left[span], own[span] / factor)
        if key == "b":
            said.append(f"{plain_name(OPINIONS)} ÷{factor}")
        elif key != "p":
            nested = {each for span in acts_on(key, own) for each in family(span)[1:]}
            named = [span for span in spans if span not in nested]
            said += ["no wait for opinions" if span == OPINIONS else f"{plain_name(span)} gone" for span in named]
        elif "c" not in keys or toggles.async_confirmation:  # otherwise c removes these spans
            said += [f"{plain_name(span)} ÷{factor}" for span in spans if span != BACKPRESSURE]
        if key == "p" and own.get(BACKPRESSURE):
            left[BACKPRESSURE] = 0.0
            said.append(f"{plain_name(BACKPRESSURE)} gone")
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


def batch_of(batch_max: int, cycles: Sequence[CycleRecord]) -> int:
    """Return the most proposals per batch with batching on: those of the largest of `cycles`, up to `batch_max`."""
    decisions = max((record.decisions_committed + record.decisions_denied for record in cycles), default=0)
    return min(batch_max, decisions or batch_max)


def what_if(
    table: SpanTable,
    toggles: Toggles,
    keys: Sequence[str],
    batch_max: int,
    orders_in_flight: int,
    cycles: Sequence[CycleRecord] = (),
    *,
    link: LinkModel = PLAIN,
) -> Projection:
    """Return the largest speed-up from pressing all `keys`, given a profile taken under `toggles`; see `remaining`.

    If the profile's `cycles` are given, the result also respects the rate at which the venue takes orders, and counts
    the bytes that `s` saves on a limited link. `link` is the configured one; the cycles know their injected condition.
    """
    own = {row.name: row.exclusive_share for row in table.rows}
    left, said = remaining(own, toggles, keys, batch_max, orders_in_flight)
    rest = sum(left.values()) / (sum(own.values()) or 1.0)
    if "s" in keys and toggles.serialization is Serialization.MSGPACK:
        rest *= max(0.0, 1.0 - OTHER_ENCODERS * own.get(ENCODING, 0.0))
        said += ", likewise on a peer and the gateway"
        if cycles and link_times(cycles, link).deciding_saving_ms:
            model = fit_model(cycles, orders_in_flight=orders_in_flight, is_lockstep=False, link=link)
            rest *= with_fewer_bytes(model).cycle_ms / model.cycle_ms
            said += ", fewer bytes on the link"
    sending = _sending_share(cycles, reduce(pressed, keys, toggles), orders_in_flight)
    if rest < sending < 1.0:
        return Projection(1.0 / sending, "the venue takes orders no faster")
    return Projection(1.0 / rest if rest > 0.0 else inf, said)


def _sending_share(cycles: Sequence[CycleRecord], after: Toggles, orders_in_flight: int) -> float:
    """Return the least share of the cycle time that back-pressure leaves under `after`; 0 if that is unknown."""
    if not after.async_confirmation or not cycles:
        return 0.0
    latest = cycles[-1]
    has_pauses = latest.bars_ms is not None or latest.late_ms is not None  # orders can be sent between cycles
    if has_pauses or latest.order_times is None:
        return 0.0
    model = fit_model(cycles, orders_in_flight=orders_in_flight, is_lockstep=False)
    return VENUE_SHARE_MIN * replace(model, toggles=after).sending_ms / model.cycle_ms
