"""What pressing keys would gain the swarm: a realistic estimate, and the most that they could gain.

Both replay the recorded cycles with the orders sent as the new toggles say. They differ in how much of its spans a key
is taken to save. The estimate's constants are rounded from measurements of four nodes on two cores, and
tests/unit/core/observe/analysis/test_adviser.py checks them against what the keys gained there.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import reduce
from typing import Final

from core.model.loop import SWARM_SPANS, UNTIMED
from core.model.records import CycleRecord
from core.model.spans import NAMES
from core.model.toggles import ANY_FIELD_OF_KEY, SWITCH_OF_KEY, Consensus, DtwKernel, Serialization, Toggles, pressed
from core.observe.analysis.prediction.gains import Prediction, predict
from core.observe.analysis.prediction.swarm import OPINIONS, VOTE, SwarmCycles, recorded_cycles
from core.observe.analysis.stages import ACTS_ON, plain_name

ENCODING: Final = "quic_message_serialization"
SENDING: Final = "quic_network_send"
DTW_KERNEL: Final = "pattern_matching_dtw_single"
BATCH_MAX: Final = 256
"""Stands in for that setting if a snapshot lacks it."""
BATCH_COST: Final = 1.5
"""Time of a round with a whole batch, as a multiple of a round with one proposal."""
RAFT_SAVING: Final = 0.6
"""Share of the time for sending and voting that Raft saves."""
CODEC_SAVING: Final = 1.5
"""Time that Cap'n Proto saves, as a multiple of the leader's encoding time. The peers encode and decode too."""
OTHER_ENCODERS: Final = 2
"""The span covers only the leader, which also waits for a peer and the gateway. Neither encodes or decodes more."""
KERNEL_SAVING: Final = {DtwKernel.PYTHON: 0.98, DtwKernel.NUMBA: 0.9, DtwKernel.BATCH: 0.45}
"""Share of each DTW kernel's time that the next kernel saves."""
ROUND_WORK_MS: Final = 2.0
"""Part of a wait for the peers in which they compute. Overlapping two waits does not save it."""
ORDER_SHARE_MIN: Final = 0.75
"""Share of an order's recorded time that no toggle saves. The rest may be a wait for a processor that a key frees."""

_COORDINATION: Final = SWARM_SPANS.family(OPINIONS)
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


def rank(toggles: Toggles, key: str) -> int:
    """Return the rank of a toggle's value among its possible values; a higher rank is meant to be faster."""
    value = getattr(toggles, ANY_FIELD_OF_KEY[key])
    return int(value) if isinstance(value, bool) else _RANK.get(value, 1)


def acts_on(key: str, spans: Iterable[str]) -> tuple[str, ...]:
    """Return the spans that the toggle `key` affects.

    A switch of the user's strategy is assumed to affect all of the strategy's own spans among `spans`.
    """
    if key not in SWITCH_OF_KEY:
        return ACTS_ON[key]
    return tuple(name for name in spans if name not in NAMES and name != UNTIMED)


def shortened_spans(key: str, spans: Iterable[str]) -> tuple[str, ...]:
    """Return every span whose own time switching `key` on can shorten."""
    if key == "o":  # In a single round, the peers judge during the vote.
        return (OPINIONS, SENDING)
    return tuple(each for span in acts_on(key, spans) for each in SWARM_SPANS.family(span))


def estimate(recorded: SwarmCycles, key: str) -> Prediction:
    """Return the gain to expect if `key` switches its optimisation on."""
    after = replace(recorded, toggles=pressed(recorded.toggles, key))
    rounds = 1.0 if recorded.toggles.batching else max(1.0, recorded.decisions)
    factors = {}
    if key == "b":
        factors = dict.fromkeys(_COORDINATION, min(1.0, BATCH_COST / rounds))
    elif key == "m":
        factors = dict.fromkeys((VOTE, SENDING), 1.0 - RAFT_SAVING)
    elif key == "s":
        after = _with_fewer_bytes(after, CODEC_SAVING)
    elif key == "d":
        factors = {DTW_KERNEL: 1.0 - KERNEL_SAVING[recorded.toggles.dtw_kernel]}
    if key in ("m", "o") and after.toggles.optimistic_execution and not recorded.beside_vote_ms:
        opinions_ms = recorded.own_ms[OPINIONS]
        work_ms = min(opinions_ms, recorded.own_ms[VOTE] * factors.get(VOTE, 1.0), rounds * ROUND_WORK_MS)
        after = replace(after, own_ms={**after.own_ms, OPINIONS: work_ms}, beside_vote_ms=opinions_ms)
    return predict(recorded, after, factors)


def what_if(cycles: Sequence[CycleRecord], settings: Mapping[str, object], keys: Sequence[str]) -> Projection:
    """Return `largest_gain` for `cycles`, which ran under one setting."""
    if not cycles:
        return Projection(1.0, "no cycle has run")
    return largest_gain(recorded_cycles(cycles, settings), settings, keys)


def largest_gain(recorded: SwarmCycles, settings: Mapping[str, object], keys: Sequence[str]) -> Projection:
    """Return the largest speed-up of the `recorded` cycles from pressing all `keys`.

    Batching divides the time of consensus by the decisions in a batch, and the other toggles are taken to save all the
    time of their spans. A key that selects a slower value, such as that of a toggle that is already on, saves nothing.
    """
    toggles = recorded.toggles
    faster = [key for key in keys if rank(pressed(toggles, key), key) >= rank(toggles, key)]
    after = replace(recorded, toggles=reduce(pressed, faster, toggles))
    batch_max = settings.get("batch_max")
    batch = min(batch_max if isinstance(batch_max, int) else BATCH_MAX, max(1, round(recorded.decisions)))
    factors: dict[str, float] = {}
    said = [f"{key} is on already" for key in keys if key not in faster]
    for key in faster:
        if key == "b":
            factors = dict.fromkeys(_COORDINATION, 1 / batch) | factors
            said.append(f"{plain_name(OPINIONS)} ÷{batch}")
        elif key in ("p", "c"):
            said.append(f"{recorded.orders_in_flight} orders at once" if key == "p" else "orders beside the next cycle")
        else:
            spans = shortened_spans(key, recorded.own_ms) + ((OPINIONS,) if key in SWITCH_OF_KEY else ())
            factors |= dict.fromkeys(spans, 0.0)
            nested = {each for span in spans for each in SWARM_SPANS.family(span)[1:] if span != OPINIONS}
            said += [_gone(span) for span in spans if span not in nested]
    if said and faster and (after.toggles.async_confirmation or "p" in faster):
        after = replace(after, gateway_ms=ORDER_SHARE_MIN * after.gateway_ms, venue_ms=ORDER_SHARE_MIN * after.venue_ms)
    if "s" in faster and toggles.serialization is Serialization.MSGPACK:
        after = _with_fewer_bytes(after, OTHER_ENCODERS)
        said.append("likewise on a peer and the gateway")
        if recorded.link.deciding_saving_ms:
            said.append("fewer bytes on the link")
    ratio = predict(recorded, after, factors).cycle
    return Projection(ratio, ", ".join(dict.fromkeys(said)) or "no effect on a cycle")


def _gone(span: str) -> str:
    return "no wait for opinions" if span == OPINIONS else f"{plain_name(span)} gone"


def _with_fewer_bytes(cycles: SwarmCycles, codec_saving: float) -> SwarmCycles:
    """Shorten consensus by `codec_saving` times the leader's encoding, and by the bytes saved on a limited link."""
    consensus_ms = sum(cycles.own_ms[span] for span in _COORDINATION)
    saving_ms = codec_saving * cycles.own_ms[ENCODING] + cycles.link.deciding_saving_ms
    factor = max(1 / 3, 1.0 - saving_ms / consensus_ms) if consensus_ms else 1.0
    return replace(
        cycles,
        own_ms={span: ms * factor if span in _COORDINATION else ms for span, ms in cycles.own_ms.items()},
        beside_vote_ms=cycles.beside_vote_ms * factor,
        gateway_ms=max(cycles.gateway_ms - cycles.link.request_saving_ms, cycles.gateway_ms / 3),
    )
