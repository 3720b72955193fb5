"""The swarm's cycle in plain words: its stages, and the part of it that each toggle acts on."""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from statistics import fmean
from typing import Final, NamedTuple

from core.model.loop import SWARM_SPANS, UNTIMED, SpanTree
from core.model.records import CycleRecord
from core.model.spans import INDEX, PARENT, ROOT

ACTS_ON: Final[dict[str, tuple[str, ...]]] = {
    "b": ("quic_coordination",),
    "s": ("quic_message_serialization",),
    "m": ("quic_consensus", "quic_network_send", "quic_message_serialization"),
    "o": ("order_validation", "order_placement"),
    "x": ("quic_network_send", "quic_consensus"),
    "z": (),
    "p": ("order_placement", "order_confirmation", "order_backpressure"),
    "c": ("order_placement", "order_confirmation"),
    "d": ("pattern_matching_dtw_single",),
}
"""The spans, including their nested spans, in which each toggle saves time. 0-RTT (`z`) helps only on reconnect."""


class Group(StrEnum):
    """The kinds of work in a cycle, in the order in which they run."""

    ANALYSIS = "analysis"
    CONSENSUS = "consensus"
    ORDERS = "orders"
    OTHER = "other"


class Stage(NamedTuple):
    span: str
    name: str
    group: Group


MATCHING: Final = Stage("pattern_matching_dtw", "pattern matching", Group.ANALYSIS)
STRATEGY: Final = Stage("strategy_execution", "strategy", Group.ANALYSIS)
CONSENSUS: Final = Stage("quic_coordination", "consensus", Group.CONSENSUS)
ORDERS: Final = Stage("order_execution", "orders", Group.ORDERS)
STAGES: Final = {
    stage.span: stage
    for stage in (
        Stage("market_data_ingestion", "market data", Group.ANALYSIS),
        MATCHING,
        Stage("news_sentiment_analysis", "news", Group.ANALYSIS),
        Stage("reasoningbank_query", "trade memory", Group.ANALYSIS),
        Stage("risk_calculations", "risk", Group.ANALYSIS),
        STRATEGY,
        CONSENSUS,
        ORDERS,
        Stage(UNTIMED, "other", Group.OTHER),
    )
}
"""The spans directly below the whole cycle, by name. Their times add up to the cycle's."""
ENCODING: Final = Stage("quic_message_serialization", "encoding", Group.CONSENSUS)
VOTING: Final = Stage("quic_consensus", "voting", Group.CONSENSUS)
WHOLE: Final = Stage(ROOT, "whole cycle", Group.OTHER)
_PLAIN_NAMES: Final = {
    **{stage.span: stage.name for stage in (WHOLE, *STAGES.values(), ENCODING, VOTING)},
    # Tables name the technology, while sentences use the stage's own name.
    MATCHING.span: "patterns (DTW)",
    CONSENSUS.span: "consensus (QUIC)",
    "pattern_matching_dtw_single": "DTW kernel",
    "news_fetching": "fetching news",
    "news_nlp_processing": "scoring news",
    "news_aggregation": "combining news",
    "reasoningbank_vector_search": "memory search",
    "reasoningbank_trajectory_lookup": "past trades",
    "reasoningbank_learning": "learning",
    "risk_var_calculation": "value at risk",
    "risk_position_sizing": "position sizing",
    "risk_exposure_checks": "limit checks",
    "strategy_signal_generation": "signals",
    "strategy_indicators": "indicators",
    "strategy_pattern_signals": "pattern signals",
    "strategy_decision_logic": "deciding",
    "quic_network_send": "sending messages",
    "order_validation": "building orders",
    "order_placement": "placing orders",
    "order_confirmation": "awaiting fills",
    "order_backpressure": "order backlog",
}


def plain_name(span: str, tree: SpanTree = SWARM_SPANS) -> str:
    """Return the name that screens show for a span of `tree`. A built-in span's name is unique, and has at most 16
    characters. The spans of a program or of the user's strategy keep their own names, which are untrusted text."""
    return _PLAIN_NAMES.get(span, span) if tree.is_swarm else span


def own_time_name(span: str, tree: SpanTree = SWARM_SPANS) -> str:
    """Return the name that screens show for the time of a span without its nested spans."""
    name = plain_name(span, tree)
    if not tree.is_swarm or span == tree.root or not tree.children.get(span):
        return name
    return "waiting for opinions" if span == CONSENSUS.span else f"rest of {name}"


def stage_of_span(name: str) -> Stage:
    """Return the stage that contains a span. A span that the swarm does not define is part of the user's strategy."""
    while name in PARENT and name not in STAGES:
        name = PARENT[name]
    return STAGES.get(name, STRATEGY)


def stage_of_keys(keys: Sequence[str], before: Sequence[CycleRecord]) -> Stage:
    """Return the stage of the cycle that the toggles `keys` affect.

    If they affect several stages, return the stage that took longest in the cycles `before`.
    """

    def of(key: str) -> Stage:
        if key in ("o", "z"):  # these save round trips
            return CONSENSUS
        span = ACTS_ON.get(key, (STRATEGY.span,))[0]  # the user's own switches act on the strategy
        return {ENCODING.span: ENCODING, VOTING.span: VOTING}.get(span) or stage_of_span(span)

    return max(map(of, keys), key=lambda stage: sum(stage_times_ms(stage, before)))


def stage_times_ms(stage: Stage, cycles: Sequence[CycleRecord]) -> list[float]:
    """Return the time of `stage` in each cycle, including its nested spans."""
    if stage is WHOLE:
        return [record.wall_ms for record in cycles]
    at = INDEX[stage.span]
    return [record.inclusive_ms.item(at) for record in cycles]


def mean_stage_times_ms(cycles: Sequence[CycleRecord]) -> dict[str, float]:
    """Return the mean time of each of `STAGES` in at least one cycle, as screen 1 shows it."""
    times_ms = {span: fmean(stage_times_ms(stage, cycles)) for span, stage in STAGES.items() if span != UNTIMED}
    return times_ms | {UNTIMED: fmean(record.untimed_ms for record in cycles)}


def group_shares(cycles: Sequence[CycleRecord]) -> dict[Group, float]:
    """Return each group's share of the total time of some cycles of a swarm."""
    total_ms = sum(record.wall_ms for record in cycles) or 1.0
    consensus, orders = (sum(stage_times_ms(stage, cycles)) / total_ms for stage in (CONSENSUS, ORDERS))
    other = sum(record.untimed_ms for record in cycles) / total_ms
    return dict(zip(Group, (max(0.0, 1.0 - consensus - orders - other), consensus, orders, other), strict=True))
