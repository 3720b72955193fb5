"""The checks that a decision must pass before it becomes an order.

The gateway trusts no single node. The certificate proves that the swarm made the decision. The signed opinions in the
decision show whether other nodes vetoed it. The gateway's own portfolio, built from its own fills, shows whether the
order stays within the limits.
"""

from __future__ import annotations

import hashlib
import math
import time
from bisect import bisect_left
from collections.abc import Mapping
from dataclasses import dataclass, replace
from functools import lru_cache, partial
from itertools import compress
from operator import mul
from typing import Final, assert_never

import numpy as np
from numpy.typing import NDArray

from core.model.orders import FINAL, STOP_PREFIX, OrderRequest
from core.model.orders.ends import STOP_FIRED
from core.model.orders.reports import ExecutionReport, OrderUpdate, Touch, Transfer
from core.model.proposals import ProposalRow, Veto, tally, unpack_proposals
from core.model.rules import NEWEST_RULES
from core.model.state.decisions import JUDGED_INDICES_MAX
from core.model.state.due_order import is_entry
from core.model.state.entries import DecisionBatch, GatewayBatch, PayloadError, decode
from core.model.state.handover import Handover
from core.model.state.limits import Limits, MarkedArrays, assess_rows, is_reduction, marked, reduces_only
from core.model.state.order_requests import order_name, order_request
from core.model.state.portfolio import Fill, Portfolio
from core.model.state.signed_changes import TradingState
from core.orders.gateway.sending.cancel_first import Objection
from core.orders.gateway.sending.exit_offers import ExitOffers
from core.orders.gateway.sending.sent_steps import ALREADY_SENT, SentSteps
from core.orders.gateway.sending.stop_gaps import StopGaps
from net.consensus.certificate import CertificateError, UnknownSigner, Verifier, verify_committed
from net.consensus.membership import Membership
from net.consensus.payload_batch import PAYLOADS_MAX, PayloadBatchError, payloads_of
from net.messages import Committed, Mode

VERIFIED_MAX = 64
"""Number of verified entries that are cached, so that their certificates are not checked again."""
_DECODED_MAX = 8

MEMBERS_GRACE_S = 5.0
"""How long after a change of members a decision from the previous epoch may still arrive."""


class GuardError(ValueError):
    """A decision must not become an order; the message says why."""


class FormerVotersError(GuardError):
    """The entry belongs to an earlier epoch, and one of its signers no longer votes."""


class UnknownEpochError(GuardError):
    """The entry belongs to an epoch that the gateway does not know yet, but may learn of shortly."""


@dataclass(frozen=True, slots=True)
class Electorate:
    """The voters from `epoch` on: their keys, to check certificates, and their number, to count vetoes."""

    epoch: int
    verifier: Verifier
    voters: int
    until_s: float = math.inf
    """Monotonic time after which the decisions of these voters are no longer accepted."""


@dataclass(frozen=True, slots=True)
class _Decisions:
    """A decoded payload of decisions, with values that several checks need."""

    batch: DecisionBatch
    rows: tuple[ProposalRow, ...]
    instrument_max: int
    is_well_formed: bool
    """All rows have the batch's step, and no instrument appears twice."""


class OrderGuard:
    """Checks decisions against the voters' signatures, the limits and the gateway's own portfolio."""

    def __init__(
        self,
        membership: Membership,
        modes: Mapping[int, Mode],
        limits: Limits,
        portfolio: Portfolio,
    ) -> None:
        """`modes` gives the consensus mode by epoch.

        `portfolio` is the starting portfolio; pass every journalled execution report to `reported` to update it.
        """
        self._modes = dict(modes)
        self._rules = NEWEST_RULES
        """The log version of the newest known epoch. A gateway becomes active under no other than `NEWEST_RULES`."""
        self._electorates = [Electorate(max(modes), Verifier(membership.voter_keys), len(membership.voters))]
        self.limits = limits
        self.portfolio = portfolio
        self._marks: NDArray[np.int64] = np.zeros(portfolio.instruments, np.int64)
        self.trading = TradingState.ACTIVE
        self.generation = 0
        """The number of the appointment under which this gateway is active; 0 before the first."""
        self.appointment_index = 0
        self.decided = DecidedSteps()
        self.sent = SentSteps()
        self._withdrawable_steps: dict[int, int] = {}
        """By instrument, the last step before this gateway's appointment, if its leader could still withdraw it."""
        self.fired: dict[int, int] = {}
        """By instrument, the sequence number of the latest report of a stop's fill or touch."""
        self.exit_offers = ExitOffers(lambda: max(self.fired.values(), default=0))
        self.stop_offers = ExitOffers(lambda: max(self.fired.values(), default=0))
        self.stop_gaps = StopGaps()
        self._verified: dict[tuple[int, int], Committed] = {}

    def mark_ticks(self, instrument: int) -> int:
        """Return the instrument's price in the latest checked decision; 0 if there was none."""
        return int(self._marks[instrument])

    def start_from(self, handover: Handover) -> None:
        """Reset the portfolio, prices and decided steps to the state that the voters signed for this gateway."""
        self.generation = handover.generation.number
        self.portfolio = handover.books()
        self.fired = dict(handover.fired)
        self.stop_gaps.clear()
        self._marks = np.array(handover.marks, np.int64)
        self.appointment_index = handover.generation.index
        may_withdraw = handover.mode != Mode.BFT
        self._withdrawable_steps = dict(enumerate(handover.decided_steps)) if may_withdraw else {}
        for instrument, step in enumerate(handover.decided_steps):
            final_step = step - 1 if may_withdraw else step
            self.decided.take(instrument, (handover.generation.index, PAYLOADS_MAX), final_step)

    def set_members(self, membership: Membership, modes: Mapping[int, Mode], rules: int = NEWEST_RULES) -> None:
        """Adopt `membership` and the log version `rules` from the newest epoch in `modes` on.

        Earlier decisions may still be in transit, so the previous voters' signatures stay valid for their own epochs
        for `MEMBERS_GRACE_S`. After that they are refused, because a voter may have been removed.
        """
        self._modes = dict(modes)
        self._rules = rules
        epoch = max(modes)
        now_s = time.monotonic()
        before = [replace(each, until_s=min(each.until_s, now_s + MEMBERS_GRACE_S)) for each in self._electorates]
        self._electorates = [each for each in before if each.until_s > now_s and each.epoch < epoch]
        self._electorates.append(Electorate(epoch, Verifier(membership.voter_keys), len(membership.voters)))

    def _electorate(self, epoch: int) -> Electorate:
        """Return the voters of `epoch`. Replaced voters expire after `MEMBERS_GRACE_S`; the current ones then apply."""
        now_s = time.monotonic()
        of_then = [each for each in self._electorates if each.epoch <= epoch and each.until_s > now_s]
        return of_then[-1] if of_then else self._electorates[-1]

    def verifiers(self, epoch: int) -> list[Verifier]:
        """Return two signature verifiers for the nodes' opinions: for the voters of `epoch`, and the current voters."""
        return [self._electorate(epoch).verifier, self._electorates[-1].verifier]

    def requests(self, epoch: int, index: int, payload: bytes) -> list[OrderRequest]:
        """Return the orders that `payload` produces if it commits at `index` of `epoch`. Raises GuardError."""
        self._decisions(payload)
        return list(requests_in(epoch, index, payload).values())

    def verify_certificate(self, committed: Committed) -> None:
        """Check that an entry of any kind was committed.

        Raises GuardError if it was not, or UnknownEpochError if too few nodes have reported its epoch so far.
        """
        self._refuse_another_mode(committed)
        try:
            verify_committed(committed, self._electorate(committed.epoch).verifier)
        except CertificateError as error:
            is_outdated = isinstance(error, UnknownSigner) and committed.epoch < self._electorates[-1].epoch
            raise (FormerVotersError if is_outdated else GuardError)(f"certificate refused: {error}") from error

    def _refuse_another_mode(self, committed: Committed) -> None:
        """Raise GuardError unless the certificate has the consensus mode that f + 1 voters reported for its epoch.

        Outside Byzantine mode, a single node signs the certificate. No node reports an epoch that ended while the
        gateway was down, so any mode is accepted for such an epoch.
        """
        epoch, mode = committed.epoch, committed.certificate.mode
        known = self._modes.get(epoch)
        if known is None and epoch > max(self._modes) and mode is not Mode.BFT:
            raise UnknownEpochError(
                f"cannot verify a certificate of epoch {epoch} in mode {mode.name.lower()}: too few nodes have "
                "reported that epoch to the gateway so far"
            )
        if known is not None and mode is not known:
            raise GuardError(
                f"entry {committed.entry.index}: consensus mode mismatch: received a certificate of mode "
                f"{mode.name.lower()}, epoch {epoch} is of mode {known.name.lower()}"
            )

    def refuse_unknown_epoch(self, epoch: int) -> None:
        """Raise UnknownEpochError if `epoch` is later than every epoch that f + 1 nodes have reported."""
        if epoch > max(self._modes):
            raise UnknownEpochError(
                f"cannot verify an entry of epoch {epoch}: too few nodes have reported that epoch to the gateway so far"
            )

    def _refuse_other_rules(self, committed: Committed) -> None:
        """Raise GuardError unless the log has version `NEWEST_RULES`. This release might misread other decisions.

        Certificates do not name the log version, so orders of a new epoch wait until f + 1 nodes have reported it, in
        Byzantine mode too.
        """
        self.refuse_unknown_epoch(committed.epoch)
        if self._rules != NEWEST_RULES:
            raise GuardError(
                f"entry {committed.entry.index}: the session uses version {self._rules} of the log rules, but this "
                f"gateway trades only under version {NEWEST_RULES}; install the nodes' release on its host"
            )

    def verify(self, committed: Committed) -> None:
        """Check the certificate of an entry of decisions. If this raises GuardError, none of its orders may be sent."""
        place = (committed.epoch, committed.entry.index)
        if (known := self._verified.get(place)) is committed or known == committed:
            return
        self.verify_certificate(committed)
        self._refuse_other_rules(committed)
        for part, batch in self._all_decisions(committed):
            if not batch.decides_step:
                if committed.certificate.mode is Mode.AUTO and committed.witness is None:
                    raise GuardError(f"entry {committed.entry.index} holds exits but has no Byzantine certificate")
                continue
            self._refuse_unwitnessed(committed, batch.proposals)
            if is_by_quorum(committed):
                for instrument in unpack_proposals(batch.proposals).instruments:
                    self.decided.take(instrument, (committed.entry.index, part), batch.step)
        self._verified[place] = committed
        while len(self._verified) > VERIFIED_MAX:
            del self._verified[next(iter(self._verified))]

    def payload(self, committed: Committed, part: int) -> bytes:
        """Return payload number `part` of a committed entry. Raises GuardError if there is none."""
        try:
            payloads = payloads_of(committed.entry)
        except PayloadBatchError as error:
            raise GuardError(str(error)) from error
        if not 0 <= part < len(payloads):
            raise GuardError(
                f"entry {committed.entry.index} has no payload {part}; the entry holds only {len(payloads)} payloads"
            )
        return payloads[part]

    def decisions(self, committed: Committed, part: int) -> DecisionBatch:
        """Return the decisions in one payload of an entry. Raises GuardError if it holds none."""
        return self._decisions(self.payload(committed, part)).batch

    def requests_at(self, committed: Committed, positions: list[int], part: int = 0) -> list[OrderRequest]:
        """Return the orders at rows `positions` of a committed entry. Raises GuardError if a row holds no order."""
        payload = self.payload(committed, part)
        self._decisions(payload)
        wanted = requests_in(committed.epoch, committed.entry.index, payload)
        if missing := sorted(set(positions).difference(wanted)):
            raise GuardError(
                f"log entry {committed.entry.index} has no order at the requested proposal indexes {missing}"
            )
        return [wanted[position] for position in positions]

    def check(self, committed: Committed, requests: list[OrderRequest], part: int = 0) -> dict[str, str]:
        """Check new orders against the vetoes, the limits, the trading state and the orders that were sent.

        Return {client order id: reason} for the orders that must not be sent. Raises GuardError if the state machine
        denied one of the orders, which no honest leader would request.
        """
        decisions = self._decisions(self.payload(committed, part))
        self._refuse_denied(committed.entry.index, part, decisions, requests)
        match decisions.batch:
            case GatewayBatch(are_stops=True):
                denials = self._check_stops(committed, requests, part)
            case GatewayBatch():
                denials = self._check_exits(committed, requests, part)
            case DecisionBatch():
                denials = self._check_step(committed, requests, decisions)
            case other:
                assert_never(other)
        objection = self.objection_to(decisions.batch)
        if objection is not None:
            for request in requests:
                reason = objection(request)
                # A firing explains the denial better than the limit that the sale of a closed position would break.
                if reason == STOP_FIRED or (reason and request.client_order_id not in denials):
                    denials[request.client_order_id] = reason
        return denials

    def objection_to(self, batch: DecisionBatch) -> Objection | None:
        """Return the part of `check` that must be repeated when an order of the batch just checked leaves the queue."""
        if batch.places_stops:
            return partial(self._stop_objection, self.stop_offers.known_firing)
        if not batch.decides_step:  # An exit does not depend on the stops that have fired.
            entries = {row.instrument for row in unpack_proposals(batch.proposals).rows if is_entry(row)}
            return partial(self._entry_objection, entries, self.exit_offers.known_firing) if entries else None
        return None if batch.last_report is None else partial(self._firing_objection, batch.last_report)

    def _firing_objection(self, last_report: int, request: OrderRequest) -> str:
        return STOP_FIRED if self.fired.get(request.instrument, 0) > last_report else ""

    def _entry_objection(self, entries: set[int], last_report: int, request: OrderRequest) -> str:
        return self._firing_objection(last_report, request) if request.instrument in entries else ""

    def _stop_objection(self, last_report: int, stop: OrderRequest) -> str:
        if reason := self._firing_objection(last_report, stop):
            return reason
        return "the stop and the other orders would exceed the position" if self.may_add_exposure(stop) else ""

    def _check_stops(self, committed: Committed, requests: list[OrderRequest], part: int) -> dict[str, str]:
        """Check that this gateway has signed the stop orders, and has not sent them from another entry."""
        names = [request.client_order_id for request in requests]
        if not self.stop_offers.use((committed.entry.index, part), self.payload(committed, part)):
            return dict.fromkeys(names, "a newer stop has replaced this one")
        if self.trading is TradingState.HALTED:
            denied = (each for each in requests if not self.stop_gaps.may_close(each.instrument, each.quantity_lots))
            return {each.client_order_id: "trading is halted" for each in denied}
        return {}

    def _check_step(self, committed: Committed, requests: list[OrderRequest], decisions: _Decisions) -> dict[str, str]:
        batch = decisions.batch
        positions = [request.position for request in requests]
        marks = marked(self._marks, batch.proposals)
        voters = self._electorate(committed.epoch).voters
        vetoes = tally(batch.proposals, {s.peer: s.opinions for s in batch.opinions}, voters).tolist()
        rows = [decisions.rows[position] for position in positions]
        limits, _ = assess_rows(rows, MarkedArrays(self.portfolio, marks), self.limits)
        self._marks = marks
        reducing = (
            reduces_only(batch.proposals[positions], self.portfolio) if self.trading is TradingState.REDUCING else None
        )
        denials = {}
        for row, (request, limit) in enumerate(zip(requests, limits, strict=True)):
            veto = vetoes[request.position]
            if self.trading is TradingState.HALTED:
                denials[request.client_order_id] = "trading is halted"
            elif reducing is not None and not reducing[row]:
                denials[request.client_order_id] = (
                    "trading is reducing (positions may only shrink): this order would add exposure"
                )
            elif veto or limit:
                source = "vetoed by the peers" if veto else "outside the gateway's limits"
                denials[request.client_order_id] = f"{source}: {_veto_name(veto or limit)}"
        return denials | self._duplicate_denials(committed, requests)

    def _duplicate_denials(self, committed: Committed, requests: list[OrderRequest]) -> dict[str, str]:
        """Return the denials of orders at whose step this gateway or its predecessor may have sent another."""
        denials = self.sent.denials(requests)
        if is_by_quorum(committed):  # Only a Raft leader is trusted to decide a step again because it was withdrawn.
            for request in requests:
                if request.step == self._withdrawable_steps.get(request.instrument):
                    denials[request.client_order_id] = ALREADY_SENT
        return denials

    def _check_exits(self, committed: Committed, requests: list[OrderRequest], part: int) -> dict[str, str]:
        """Check orders between two bars: this gateway must have priced them, and its books must still allow them."""
        names = [request.client_order_id for request in requests]
        if self.trading is TradingState.HALTED:
            return dict.fromkeys(names, "trading is halted")
        if not self.exit_offers.use((committed.entry.index, part), self.payload(committed, part)):
            return dict.fromkeys(names, "a newer exit has replaced this one")
        proposals = self.decisions(committed, part).proposals
        rows = unpack_proposals(proposals).rows
        reduces = reduces_only(proposals, self.portfolio)
        denials = {}
        for request in requests:
            if is_entry(rows[request.position]):
                if not self.allows_entry(rows[request.position]):
                    denials[request.client_order_id] = "a fill, a limit or a restriction has ended this entry"
            elif not reduces[request.position]:
                denials[request.client_order_id] = "the position has shrunk since this exit was priced"
        return denials

    def allows_entry(self, row: ProposalRow) -> bool:
        """Return whether a repeated entry, with the orders under way, stays within its target and the limits."""
        at = row.instrument
        under_way = self.portfolio.reserved_buy if row.side > 0 else self.portfolio.reserved_sell
        missing_lots = row.side * (row.target - self.portfolio.positions.item(at)) - under_way.item(at)
        marks = self._marks.copy()
        marks[at] = row.limit_price
        vetoes, _ = assess_rows([row], MarkedArrays(self.portfolio, marks), self.limits)
        return self.trading is TradingState.ACTIVE and row.quantity <= missing_lots and not vetoes[0]

    def exits_among(self, requests: list[OrderRequest]) -> set[str]:
        """Return the ids of the orders that trade against a position, whether they reduce, close or reverse it."""
        held = self.portfolio.positions.item
        return {request.client_order_id for request in requests if held(request.instrument) * request.side < 0}

    def may_add_exposure(self, request: OrderRequest) -> bool:
        """Return whether a queued order could, with the others under way, open, enlarge or reverse a position."""
        portfolio = self.portfolio
        at = request.instrument
        return not is_reduction(
            side=request.side,
            quantity=request.quantity_lots if request.trigger_ticks else 0,  # other orders are among the reserved lots
            held=portfolio.positions.item(at),
            buying=portfolio.reserved_buy.item(at),
            selling=portfolio.reserved_sell.item(at),
        )

    def reserve(self, requests: list[OrderRequest]) -> None:
        """Reserve the orders' exposure in the portfolio before they are sent. Stop orders reserve none."""
        for r in requests:
            if not r.trigger_ticks:
                self.portfolio.reserve(r.client_order_id, r.instrument, r.side, r.quantity_lots, r.limit_ticks)

    def release(self, requests: list[OrderRequest]) -> None:
        """Unreserve the exposure of orders that were not sent after all."""
        for request in requests:
            self.portfolio.release(request.client_order_id)

    def reported(self, report: ExecutionReport, step: int) -> None:
        """Update the gateway's own portfolio with the next execution report from its journal."""
        at = report.instrument
        match report:
            case OrderUpdate(client_order_id=name, last_quantity=lots, last_price_ticks=price):
                if lots and name.startswith(STOP_PREFIX):
                    self.fired[at] = report.sequence
                if lots:
                    fill = Fill(name, report.trade_id, at, report.side, lots, price, report.fee_quanta, step)
                    self.portfolio.book(fill)
                if report.state in FINAL:
                    self.portfolio.release(name)
            case Transfer():
                self.portfolio.transfer(at, report.lots, report.cash_quanta, max(int(self._marks[at]), 1))
            case Touch():
                self.fired[at] = report.sequence

    def _refuse_denied(self, index: int, part: int, decisions: _Decisions, requests: list[OrderRequest]) -> None:
        """Raise GuardError if verified entries show that the state machine denied one of `requests`.

        The swarm would not book the fills of such an order, and no honest leader requests it. The refusal is not
        journalled, because a journalled denial would end an order that the swarm may be waiting for. These checks must
        never be stricter than `core.model.state.decisions.apply_decisions`: a wrong refusal here stops trading.
        """
        batch = decisions.batch
        if not decisions.is_well_formed:
            raise GuardError(
                f"entry {index}: the swarm ignored this entry's decisions, which are not well formed: an instrument "
                "appears twice, or the steps differ"
            )
        if not 0 < index - batch.judged_index <= JUDGED_INDICES_MAX:
            raise GuardError(
                f"entry {index}: the swarm denied the order because it was judged on a stale state (entry "
                f"{batch.judged_index})"
            )
        if not batch.decides_step:
            return
        for request in requests:
            stated = batch.limit_vetoes[request.position] if batch.limit_vetoes else Veto.NONE
            if stated:
                raise GuardError(
                    f"entry {index}: the swarm denied the proposal at index {request.position}: {_veto_name(stated)}"
                )
            if self.decided.before(request.instrument, (index, part)) >= batch.step:
                text = f"step {batch.step} of instrument {request.instrument} was decided before"
                raise GuardError(f"entry {index}: the swarm denied the proposal at index {request.position}: {text}")

    def _all_decisions(self, committed: Committed) -> list[tuple[int, DecisionBatch]]:
        """Return each batch of decisions in an entry with its payload index. Raises GuardError if there is none."""
        try:
            values = enumerate(map(decode, payloads_of(committed.entry)))
            found = [(part, value) for part, value in values if isinstance(value, DecisionBatch)]
        except (PayloadError, PayloadBatchError) as error:
            raise GuardError(str(error)) from error
        if not found:
            raise GuardError("cannot create orders: the log entry's payload holds no decisions to trade")
        return found

    def _decisions(self, payload: bytes) -> _Decisions:
        decisions = _decisions_of(payload)
        if decisions.instrument_max >= len(self._marks):
            raise GuardError("cannot create orders: a decision names an instrument that this session does not trade")
        return decisions

    def _refuse_unwitnessed(self, committed: Committed, rows: NDArray[np.void]) -> None:
        """Raise GuardError for an auto-mode order above `critical_notional` without a Byzantine certificate."""
        if committed.certificate.mode is not Mode.AUTO or committed.witness is not None:
            return
        unpacked = unpack_proposals(rows)
        notionals = compress(map(mul, unpacked.quantities, unpacked.limit_prices), unpacked.sides)
        if max(notionals, default=0) > self.limits.critical_notional:
            raise GuardError(
                f"entry {committed.entry.index} holds an order above critical_notional but has no Byzantine "
                "certificate, which consensus mode auto requires for such orders"
            )


def is_by_quorum(committed: Committed) -> bool:
    """Return whether the entry has a Byzantine quorum's certificate, which proves that its decisions are well formed.

    Only such entries count when detecting duplicate decisions. A Raft or auto-mode certificate is signed by one leader,
    who could otherwise make later orders of honest leaders look like duplicates.
    """
    return committed.certificate.mode is Mode.BFT


@lru_cache(maxsize=_DECODED_MAX)
def _decisions_of(payload: bytes) -> _Decisions:
    try:
        batch = decode(payload)
    except PayloadError as error:
        raise GuardError(str(error)) from error
    if not isinstance(batch, DecisionBatch):
        raise GuardError("cannot create orders: the log entry's payload holds no decisions to trade")
    unpacked = unpack_proposals(batch.proposals)
    instruments = set(unpacked.instruments)
    is_well_formed = len(instruments) == len(unpacked.rows) and set(unpacked.steps) <= {batch.step}
    return _Decisions(batch, unpacked.rows, max(instruments, default=-1), is_well_formed)


@lru_cache(maxsize=VERIFIED_MAX)
def requests_in(epoch: int, index: int, payload: bytes) -> Mapping[int, OrderRequest]:
    """Return the orders of a payload of decisions, by row. Cached, because both preparing and sending need them."""
    decisions = _decisions_of(payload)
    batch = decisions.batch
    digest = hashlib.sha256(payload).digest()
    requests = {}
    for position, row in enumerate(decisions.rows):
        if row.side:
            name = order_name(batch, epoch=epoch, index=index, position=position, digest=digest)
            requests[position] = order_request(
                name, row, epoch=epoch, index=index, position=position, deadline_ms=batch.deadline_ms
            )
    return requests


def _veto_name(code: int) -> str:
    try:
        return Veto(code).name.lower().replace("_", " ")
    except ValueError:
        return f"code {code}"


Place = tuple[int, int]
"""A position in the log: the entry's index, and the index of the payload within it."""

PLACES_KEPT: Final = 64
"""Number of recent log positions kept per instrument."""


class DecidedSteps:
    """Records which market steps were already decided at each position in the log.

    The state machine denies a second decision for the same instrument and step (`Veto.DUPLICATE`), and the gateway must
    refuse it too. But the gateway receives entries in any order, some repeatedly and some never. So a step counts as
    decided only if an earlier position decided it. A forgotten or missing entry makes the gateway refuse less, never
    more.
    """

    def __init__(self) -> None:
        self._places: dict[int, list[tuple[Place, int]]] = {}
        """By instrument, (log position, market step) pairs, ascending in both. Any other pair would be redundant."""

    def take(self, instrument: int, place: Place, step: int) -> None:
        """Record that `step` of `instrument` was decided at or before `place`. Call this only for verified entries."""
        places = self._places.setdefault(instrument, [])
        at = bisect_left(places, (place,))
        if at and places[at - 1][1] >= step:
            return
        end = at
        while end < len(places) and places[end][1] <= step:
            end += 1
        places[at:end] = [(place, step)]
        del places[:-PLACES_KEPT]

    def before(self, instrument: int, place: Place) -> int:
        """Return the last step of `instrument` that is known to be decided before `place`; -1 if there is none."""
        places = self._places.get(instrument, [])
        at = bisect_left(places, (place,))
        return places[at - 1][1] if at else -1
