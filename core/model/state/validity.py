"""Checks whether a payload is well formed. The result depends only on the market, the log version and the members.

Without a Byzantine vote, that is in Raft mode and for ordinary entries in auto mode, nobody verifies the signatures of
an entry's opinions. In auto mode, nobody checks which node a batch names as its proposer, so a malicious node can count
its own opinion twice, and pass an order within the limits that all other nodes veto.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

import numpy as np

from core.model.conditions import Condition
from core.model.instrument_state import Cause
from core.model.market.spec import MarketSpec
from core.model.proposals import BAR_DTYPE, STOP_REASONS, absent_bar, unpack_proposals
from core.model.rule_history import (
    RULES_OF_CONDITIONS,
    RULES_OF_DUE_ENTRIES,
    RULES_OF_EXIT_PRICES,
    RULES_OF_EXITS,
    RULES_OF_GENERATIONS,
    RULES_OF_INSTRUMENT_STATES,
    RULES_OF_LOGGED_CUTS,
    RULES_OF_NARROW_LINKS,
    RULES_OF_OWN_UNITS,
    RULES_OF_PLANS,
    RULES_OF_REMEMBERED_VALUES,
    RULES_OF_SINGLE_ROUND,
    RULES_OF_STOPS,
    RULES_OF_URGENT_EXITS,
    RULES_OF_VENUE_RULES,
)
from core.model.state.entries import (
    DecisionBatch,
    GatewayBatch,
    LateOpinions,
    Payload,
    ReportBatch,
    Withdrawal,
    exit_bytes,
    opinion_bytes,
)
from core.model.state.generations import Candidacy
from core.model.state.signed_changes import ConditionChange, LimitsChange, TradingChange
from core.model.state.venue_rules import RulesUpdate
from net.consensus.membership import Membership, byzantine_quorum
from net.identity import verify_signature

STEP_MAX: Final = 1 << 62
"""Largest valid market step. Steps are unsigned on the wire, but must fit an int64 here."""
PRICE_MAX: Final = 1 << 40
"""Exclusive upper bound on a bar's prices, in ticks."""
_VALUE_MAX: Final = 1 << 62
_ABSENT_BARS: Final = frozenset(absent_bar(cause) for cause in Cause if cause)


def is_supported(value: Payload, rules: int) -> bool:
    """Return whether log version `rules` allows a payload of this kind."""
    if isinstance(value, LateOpinions):
        return rules >= RULES_OF_SINGLE_ROUND
    if isinstance(value, RulesUpdate):
        return rules >= RULES_OF_VENUE_RULES
    if isinstance(value, ConditionChange):
        return rules >= (RULES_OF_NARROW_LINKS if value.condition is Condition.NARROW_LINK else RULES_OF_CONDITIONS)
    if isinstance(value, GatewayBatch):
        return rules >= (RULES_OF_STOPS if value.are_stops else RULES_OF_URGENT_EXITS)
    if isinstance(value, DecisionBatch) and any(any(each.prices) for each in value.distances):
        return rules >= RULES_OF_EXIT_PRICES
    if isinstance(value, DecisionBatch) and value.remembered is not None:
        return rules >= RULES_OF_REMEMBERED_VALUES
    if isinstance(value, DecisionBatch) and (value.distances or value.last_report is not None):
        return rules >= RULES_OF_STOPS
    if isinstance(value, LimitsChange) and value.limits.daily_loss_fraction_max:
        return rules >= RULES_OF_DUE_ENTRIES
    if isinstance(value, TradingChange) and value.cancels_stops:
        return rules >= RULES_OF_STOPS
    if isinstance(value, Withdrawal) or (isinstance(value, DecisionBatch) and value.planned_index is not None):
        return rules >= RULES_OF_PLANS
    if rules >= RULES_OF_EXITS:
        return True
    if (isinstance(value, TradingChange) and value.closing) or (isinstance(value, DecisionBatch) and value.missed):
        return False
    if rules >= RULES_OF_GENERATIONS:
        return True
    return not (isinstance(value, Candidacy) or (isinstance(value, DecisionBatch | ReportBatch) and value.generation))


def decisions_are_valid(
    batch: DecisionBatch, spec: MarketSpec, rules: int, members: Membership, signatures: bool
) -> bool:
    """Return whether a batch is well formed and has a quorum's opinions. With `signatures`, verify those too."""
    rows = batch.proposals
    unpacked = unpack_proposals(rows)
    instruments = set(unpacked.instruments)
    if rows.size == 0 or max(instruments) >= len(spec.instruments):
        return False
    if batch.step > STEP_MAX or set(unpacked.steps) != {batch.step}:
        return False
    if len(instruments) != rows.size or not bars_are_valid(batch, spec, rules):
        return False
    if batch.cuts and rules < RULES_OF_LOGGED_CUTS:  # earlier releases cannot read the cuts
        return False
    if batch.missed and (not spec.is_live or max(batch.missed) >= PRICE_MAX):
        return False
    if not all(each.is_valid for each in batch.distances):
        return False
    if batch.generation and not batch.opinions and rules >= RULES_OF_SINGLE_ROUND and not signatures:
        return True  # single-round execution
    voters = members.voter_keys
    peers = {signed.peer for signed in batch.opinions}
    if len(peers) != len(batch.opinions) or batch.proposer in peers or len(peers) + 1 < byzantine_quorum(len(voters)):
        return False
    for signed in batch.opinions:
        if signed.peer not in voters or signed.opinions.size != rows.size:
            return False
        if signatures and not verify_signature(
            voters[signed.peer],
            opinion_bytes(signed.peer, rows, signed.opinions, batch.bars, batch.deadline_ms, terms=batch.terms),
            signed.signature,
        ):
            return False
    return True


def exits_are_valid(batch: GatewayBatch, spec: MarketSpec, gateway_keys: Mapping[int, bytes]) -> bool:
    """Return whether a gateway signed the batch, and each row is an order in a different instrument."""
    key = gateway_keys.get(batch.gateway)
    if key is None or not verify_signature(key, exit_bytes(batch), batch.signature):
        return False
    if not (spec.is_live or batch.are_stops) or not all(0 < middle < PRICE_MAX for middle in batch.middles):
        return False
    unused = set(range(len(spec.instruments)))
    for row in unpack_proposals(batch.proposals).rows:
        price = row.limit_price
        is_order = row.side in (-1, 1) and 0 < price < PRICE_MAX and 0 < row.quantity * price < _VALUE_MAX
        has_reason = row.reason in STOP_REASONS or not batch.are_stops
        if not (is_order and has_reason and row.instrument in unused and row.step == batch.step <= STEP_MAX):
            return False
        unused.remove(row.instrument)
    return batch.proposals.size > 0


def bars_are_valid(batch: DecisionBatch, spec: MarketSpec, rules: int) -> bool:
    """Return whether the batch has one plausible price bar per row, or has no bars and needs none.

    A live market requires bars. For a recorded market they are optional from log version 2, and forbidden before, as
    release 0.1 cannot read them. An instrument that is not traded at the step must have an absent bar and no order.
    """
    bars, rows = batch.bars, batch.proposals
    if bars is None:
        return not spec.is_live
    if not spec.is_live and rules < RULES_OF_OWN_UNITS:
        return False
    if bars["instrument"].tolist() != rows["instrument"].tolist():
        return False
    may_be_absent = spec.is_live and rules >= RULES_OF_INSTRUMENT_STATES
    return _are_plausible(bars.tobytes(), tuple(rows["side"].tolist()), batch.step, may_be_absent)


@lru_cache(maxsize=4)  # A leader checks the same bars six times before its orders leave.
def _are_plausible(bars: bytes, sides: tuple[int, ...], batch_step: int, may_be_absent: bool) -> bool:
    rows = np.frombuffer(bars, BAR_DTYPE).tolist()
    for (step, first, high, low, close, volume, _), side in zip(rows, sides, strict=True):
        if volume < 0:
            is_valid = may_be_absent and not side and (first, high, low, close, volume) in _ABSENT_BARS
        else:
            is_valid = 1 <= low <= first <= high < PRICE_MAX and low <= close <= high
        if not is_valid or step != batch_step:
            return False
    return True
