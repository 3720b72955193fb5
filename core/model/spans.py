"""The spans of a trading cycle: their names, nesting and meaning."""

from __future__ import annotations

from typing import Final

ROOT: Final = "trading_cycle_total"

PARENT: Final[dict[str, str]] = {
    "market_data_ingestion": ROOT,
    "pattern_matching_dtw": ROOT,
    "pattern_matching_dtw_single": "pattern_matching_dtw",
    "news_sentiment_analysis": ROOT,
    "news_fetching": "news_sentiment_analysis",
    "news_nlp_processing": "news_sentiment_analysis",
    "news_aggregation": "news_sentiment_analysis",
    "reasoningbank_query": ROOT,
    "reasoningbank_vector_search": "reasoningbank_query",
    "reasoningbank_trajectory_lookup": "reasoningbank_query",
    "reasoningbank_learning": "reasoningbank_query",
    "risk_calculations": ROOT,
    "risk_var_calculation": "risk_calculations",
    "risk_position_sizing": "risk_calculations",
    "risk_exposure_checks": "risk_calculations",
    "strategy_execution": ROOT,
    "strategy_signal_generation": "strategy_execution",
    "strategy_indicators": "strategy_signal_generation",
    "strategy_pattern_signals": "strategy_signal_generation",
    "strategy_decision_logic": "strategy_signal_generation",
    "quic_coordination": ROOT,
    "quic_message_serialization": "quic_coordination",
    "quic_network_send": "quic_coordination",
    "quic_consensus": "quic_coordination",
    "order_execution": ROOT,
    "order_validation": "order_execution",
    "order_placement": "order_execution",
    "order_confirmation": "order_execution",
    "order_backpressure": "order_execution",
}
"""Every span but the root, with its parent, in the order in which screens and reports show them. Recordings identify a
span by its index, so new spans come last."""

NAMES: Final[tuple[str, ...]] = (ROOT, *PARENT)
INDEX: Final[dict[str, int]] = {name: i for i, name in enumerate(NAMES)}


def _depth(name: str) -> int:
    return 0 if name == ROOT else 1 + _depth(PARENT[name])


DEPTH: Final[tuple[int, ...]] = tuple(_depth(name) for name in NAMES)
"""Nesting depth of each span, in the order of `NAMES`; the root is 0."""

MEANING: Final[dict[str, str]] = {
    ROOT: "one whole trading cycle, from the market step to its orders",
    "market_data_ingestion": "read this step's events from the feed, update books and bars",
    "pattern_matching_dtw": "compare every instrument's live window with the pattern library",
    "pattern_matching_dtw_single": "run the DTW kernel; its count is the number of pairs compared",
    "news_sentiment_analysis": "turn this step's headlines into sentiment scores",
    "news_fetching": "take new headlines from the feed",
    "news_nlp_processing": "score each headline with the finance lexicon",
    "news_aggregation": "decay and combine the scores per instrument",
    "reasoningbank_query": "look up the outcomes of similar past situations",
    "reasoningbank_vector_search": "find the nearest stored situations by cosine similarity",
    "reasoningbank_trajectory_lookup": "read the trades made in the most similar past situations",
    "reasoningbank_learning": "score closed trades by profit after fees and store the results",
    "risk_calculations": "estimate possible losses and size the positions",
    "risk_var_calculation": "value at risk and expected shortfall of the portfolio",
    "risk_position_sizing": "Kelly fraction and volatility target per instrument",
    "risk_exposure_checks": "check exposure against the limits, before and after the trades",
    "strategy_execution": "six agents form one proposal per instrument",
    "strategy_signal_generation": "compute the signals of all agents",
    "strategy_indicators": "moving averages, RSI, ATR, bands",
    "strategy_pattern_signals": "derive signals from the price moves after the most similar patterns",
    "strategy_decision_logic": "combine the agents' signals into side, quantity, limit price and confidence",
    "quic_coordination": "collect the peers' opinions and reach consensus; own time is the wait for opinions",
    "quic_message_serialization": "encoding and decoding messages and the log's payloads on the leader",
    "quic_network_send": "handing datagrams to QUIC and the kernel on the leader",
    "quic_consensus": "from proposal to commit; own time is the wait for votes",
    "order_execution": "from the committed decision to the venue's response; with c on, to the gateway",
    "order_validation": "build the gateway's request: orders, certificate and opinions",
    "order_placement": "send the order and wait for the venue; with c on, only for the gateway's journal",
    "order_confirmation": "wait until the order is filled or rejected",
    "order_backpressure": "with c on, wait until the gateway can send the next cycle's orders",
}
