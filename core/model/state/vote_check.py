"""Validates an entry before a replica votes for it, using only the entry and the state after one log index."""

from __future__ import annotations

from enum import Enum

from core.model.state.decisions import JUDGED_INDICES_MAX
from core.model.state.entries import DecisionBatch, LateOpinions, PayloadError, ReportBatch, Withdrawal, decode
from core.model.state.generations import Candidacy
from core.model.state.limits import check, marked
from core.model.state.machine import SwarmState
from core.model.state.recent_exposure import KEPT_INDICES
from core.model.state.signed_changes import ConditionChange, LimitsChange, ParametersChange, ToggleChange, TradingChange
from core.model.state.venue_rules import RulesUpdate
from net.consensus.membership import Membership
from net.consensus.payload_batch import PayloadBatchError, decode_payloads
from net.messages import EntryKind


class ContentVerdict(Enum):
    """A replica's verdict on a payload that it is asked to vote for."""

    ACCEPT = "accept"
    REFUSE = "refuse"
    """No honest leader would propose this payload."""
    WAIT = "wait"
    """This replica has not yet applied the state against which the proposer checked the limits."""


def judge_entry(
    state: SwarmState,
    kind: EntryKind,
    payload: bytes,
    members: Membership,
    *,
    leads: bool,
    index: int | None = None,
    is_vouched: bool = False,
) -> ContentVerdict:
    """Check all payloads of an entry with `judge_content`, and return the worst verdict: REFUSE, WAIT or ACCEPT.

    `members` is the membership of the entry's epoch.
    """
    if kind is EntryKind.BATCH:
        try:
            payloads = decode_payloads(payload)
        except PayloadBatchError:
            return ContentVerdict.REFUSE
    elif kind is EntryKind.DATA:
        payloads = (payload,)
    else:
        return ContentVerdict.ACCEPT
    waits = False
    for each in payloads:
        verdict = judge_content(state, each, members, leads=leads, index=index, is_vouched=is_vouched)
        if verdict is ContentVerdict.REFUSE:
            return verdict
        waits |= verdict is ContentVerdict.WAIT
    return ContentVerdict.WAIT if waits else ContentVerdict.ACCEPT


def judge_content(
    state: SwarmState,
    payload: bytes,
    members: Membership | None = None,
    *,
    leads: bool,
    index: int | None = None,
    is_vouched: bool = False,
) -> ContentVerdict:
    """Check a payload before a Byzantine vote.

    The payload must pass `SwarmState.value_is_valid`, and its `limit_vetoes` must be correct for the state after its
    `judged_index`. So an order beyond the limits is refused unless its proposer marks it as denied.

    Honest replicas never refuse an honest leader, because all check against the same state. A replica that has not
    reached that state waits. A replica that is far past it accepts the payload, which then commits as a denial
    (`SwarmState.apply`).

    `index` is the entry's own index, if known; `judged_index` must be lower. `leads` is set for a leader that checks
    another node's payload before proposing it. The leader then checks older states too, because a lagging voter would
    still check them. `members` are the nodes whose opinions count; the default, the state's own membership, may be
    outdated. With `is_vouched`, a batch may lack opinions, because `core.node.optimistic.vote_gate` has passed it.
    """
    try:
        value = decode(payload)
    except PayloadError:
        return ContentVerdict.REFUSE
    is_single_round = is_vouched and isinstance(value, DecisionBatch) and not value.opinions
    if not state.value_is_valid(value, members or state.membership, signatures=not is_single_round):
        return ContentVerdict.REFUSE
    if not isinstance(value, DecisionBatch):
        return ContentVerdict.ACCEPT
    if index is not None and value.judged_index >= index:
        return ContentVerdict.REFUSE
    if not value.decides_step:
        return ContentVerdict.ACCEPT
    if value.judged_index > state.applied_index:
        return ContentVerdict.WAIT
    if value.judged_index < state.applied_index - (KEPT_INDICES if leads else JUDGED_INDICES_MAX):
        return ContentVerdict.ACCEPT
    then = state.recent.at(value.judged_index)
    if then is None:
        return ContentVerdict.ACCEPT
    vetoes = check(value.proposals, then, marked(then.marks, value.proposals, value.bars), then.limits)
    stated = value.limit_vetoes or bytes(value.proposals.size)
    return ContentVerdict.ACCEPT if vetoes.tobytes() == stated else ContentVerdict.REFUSE


def still_matters(state: SwarmState, payload: bytes) -> bool:
    """Return whether `payload` can still change `state`. A superseded payload commits as a denial, if at all.

    Replicas must not expect the leader to commit a superseded payload. Voters accept decisions with a very old
    `judged_index`, but a leader may refuse them (`judge_content`), so a Byzantine node could use such decisions to
    depose every honest leader.
    """
    try:
        value = decode(payload)
    except PayloadError:
        return False
    match value:
        case DecisionBatch():
            return value.judged_index >= state.applied_index - JUDGED_INDICES_MAX
        case ReportBatch():
            is_replaced = value.generation < state.generations.current.number
            return not is_replaced and bool((value.reports["sequence"] > state.last_report).any())
        case LateOpinions() | Withdrawal():
            return False
        case Candidacy():
            return value.succeeds == state.generations.current.number
        case RulesUpdate():
            return state.venue_rules.is_news(value, state.generations.current)
        case TradingChange():
            return state.is_new_trading_change(value)
        case LimitsChange():
            return value.signed_ns > state.limits_signed_ns
        case ToggleChange():
            return value.signed_ns > state.toggles_signed_ns
        case ConditionChange():
            return state.injected.is_allowed and value.signed_ns > state.injected.signed_ns
        case ParametersChange():
            return value.signed_ns > state.parameters_signed_ns
