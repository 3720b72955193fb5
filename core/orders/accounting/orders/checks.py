"""The rules that `verify` applies to each order: its decision, journal row, reports and the venue must agree."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Final

from msgspec.structs import replace

from core.exchanges.local.events import OrderStatus
from core.model.orders import FINAL, PREFIX, STOP_PREFIX, OrderRequest, TimeInForce
from core.model.orders.ends import LACKS_CASH, NEVER_REACHED, SLICED, Cause, cause_of, has_unbooked_fill, sent_in_part
from core.model.records import OrderState as S
from core.model.rule_history import RULES_OF_OWN_UNITS
from core.orders.accounting.node_book import NodeBook
from core.orders.accounting.orders.by_order import AtVenue, Decided, Fact, Journalled, Reported, summed
from core.orders.accounting.orders.sources import NEWEST, NODES, OrderSources, terms_of
from net.consensus.membership import majority

STATE_OF: Final = {
    OrderStatus.NEW: S.ACCEPTED,
    OrderStatus.PARTIALLY_FILLED: S.PARTIALLY_FILLED,
    OrderStatus.FILLED: S.FILLED,
    OrderStatus.CANCELED: S.CANCELLED,
    OrderStatus.EXPIRED: S.EXPIRED,
    OrderStatus.EXPIRED_IN_MATCH: S.EXPIRED,
}

UNDELIVERED: Final = "orders that never reached the venue"
_UNSENT: Final = (S.INITIALISED, S.DENIED)
_UNSETTLED: Final = (S.SUBMITTED, S.UNKNOWN, S.PENDING_CANCEL)
_WORKING: Final = (S.ACCEPTED, S.PARTIALLY_FILLED)


class OrderChecks:
    """Checks that each order's decision, journal rows, reports and venue record agree. Keeps only totals in memory."""

    def __init__(
        self,
        sources: OrderSources,
        longest: NodeBook,
        found: Callable[[str, object, str], None],
        *,
        running: bool,
        has_venue: bool,
        has_all_reports: bool,
    ) -> None:
        """`found` receives each finding's rule, subject and text. `has_venue` is whether the venue's records exist."""
        self._sources = sources
        self._state = longest.state
        self._covered = sources.covered()
        self._found = found
        self._running = running
        self._has_venue = has_venue
        self._has_all_reports = has_all_reports
        self.counts: Counter[str] = Counter()
        self.ended: Counter[str] = Counter()
        """Number of orders in each final state, counting only execution reports that the log has applied."""
        self.unheard_cash_quanta = 0
        self.unheard_lots = [0] * longest.state.portfolio.instruments
        """By instrument, the lots that the venue has filled but that no gateway has reported yet."""

    def check(self, name: str, facts: list[Fact]) -> None:
        decision = next((fact for fact in facts if isinstance(fact, Decided)), None)
        rows = {fact.source: fact for fact in facts if isinstance(fact, Journalled)}
        parts = [fact for fact in facts if isinstance(fact, Reported)]
        at_venue = [fact for fact in facts if isinstance(fact, AtVenue)]
        is_stop = name.startswith(STOP_PREFIX)
        self._count_end(parts, is_stop)
        self._triggers_agree(name, is_stop, [*rows.values(), *at_venue])
        self._was_sent_once(name, decision, rows, at_venue)
        row = rows[max(rows)] if rows else None
        reported = summed(parts) if parts else None
        ours = self._as_known(decision, rows, reported)
        if is_stop:
            self._count_stop(name, ours)
        if decision is not None:
            self._decision_has_order(name, decision, ours)
        if name in self._sources.adopted:
            self._is_as_adopted(name, ours)
        elif ours is not None and ours.state not in _UNSENT:
            self.counts[UNDELIVERED if self._never_arrived(ours, at_venue) else "orders sent"] += 1
            if decision is None and row is not None:
                self._order_has_decision(name, row)
        if ours is not None and ours.state == S.DENIED:
            is_vetoed = cause_of(ours.reason) is Cause.LATE_VETO
            self.counts["vetoed after the commit" if is_vetoed else "denied by the gateway"] += 1
        for each in rows.values():
            if has_unbooked_fill(each.reason):
                self._found("fills", name, f"a fill is not booked, because the venue reused a trade id: {each.reason}")
        if self._has_venue:
            theirs = at_venue[0] if at_venue else None
            self._venue_agrees(name, ours, theirs, reported=reported.filled if reported else None, decision=decision)

    def _never_arrived(self, ours: Reported, at_venue: list[AtVenue]) -> bool:
        """Return whether an order is known to have ended without reaching the venue."""
        if at_venue or ours.state != S.EXPIRED or cause_of(ours.reason) is not Cause.NEVER_REACHED:
            return False
        # The nodes' copy has no reasons, so only the venue's complete records can confirm this one.
        return NODES not in ours.sources or (self._has_venue and not self._running)

    def _triggers_agree(self, name: str, is_stop: bool, records: list[Journalled | AtVenue]) -> None:
        for record in records:
            if record.has_trigger != is_stop:
                holder = "the venue" if isinstance(record, AtVenue) else "the journal"
                what = "this stop order without its trigger" if is_stop else "a trigger for this ordinary order"
                self._found("stop has its trigger", name, f"{holder} has {what}")

    def _count_stop(self, name: str, ours: Reported | None) -> None:
        if ours is None or ours.state in _UNSENT:
            return
        self.counts["stop orders"] += 1
        self.counts["stop orders that traded"] += ours.filled[0] > 0
        self.counts["stop orders left resting"] += self._was_resting(name, ours)

    def _was_resting(self, name: str, ours: Reported) -> bool:
        """Return whether a stop order rested when it was last seen. A lost link makes its state unknown."""
        has_rested = name in self._state.stops.orders and name not in self._state.open_decisions
        return ours.state == S.ACCEPTED or (ours.state == S.UNKNOWN and has_rested)

    def _is_as_adopted(self, name: str, ours: Reported | None) -> None:
        terms = terms_of(self._sources.adopted[name].request)
        if ours is not None and ours.terms != terms:
            text = f"instrument, side, lots, trigger and step are {ours.terms}, but {terms} were taken over"
            self._found("order has a decision", name, text)

    def _count_end(self, parts: list[Reported], is_stop: bool) -> None:
        for part in parts:
            if part.state in FINAL and (part.state, cause_of(part.reason)) != (S.DENIED, Cause.NEVER_COMMITTED):
                if part.state == S.FILLED or not is_stop:
                    self.ended[part.state] += part.sequence <= self._state.last_report
                return

    def _was_sent_once(
        self, name: str, decision: Decided | None, rows: dict[int, Journalled], at_venue: list[AtVenue]
    ) -> None:
        venue_ids = sorted({row.venue_order_id for row in rows.values()} - {0})
        if len(at_venue) > 1:
            self._found("order is sent once", name, f"the venue accepted it {len(at_venue)} times")
        elif len(venue_ids) > 1:
            self._found("order is sent once", name, f"the journals hold it as different venue orders: {venue_ids}")
        if decision is None:
            return
        for source, row in rows.items():
            journal = self._sources.journals[source]
            if row.state == S.SUBMITTED and not journal.first_generation <= decision.generation <= journal.generation:
                text = f"{journal.name} shows it as sent, but its decision names another gateway generation"
                self._found("order is sent once", name, text)

    def _as_known(
        self, decision: Decided | None, rows: dict[int, Journalled], reported: Reported | None
    ) -> Reported | None:
        """Return the swarm's own record of the order, or None if the journal that should hold it does not.

        If one gateway's journal covers the order from start to end, the record is that journal's row. Otherwise it is
        built from the order's execution reports.
        """
        journals = self._sources.journals
        source = max(rows, default=NODES) if reported is None else reported.sources[0]
        is_counted = reported is not None and reported.state in FINAL
        if (
            source != NODES
            and (reported is None or len(reported.sources) == 1)
            and (is_counted or journals[source].counts_until == NEWEST)
        ):
            if (row := rows.get(source)) is None:
                return None
            trade_ids = [] if reported is None else reported.trade_ids
            return Reported(row.terms, [source], trade_ids, row.state, row.reason, 0, row.filled)
        if reported is not None:
            self.counts["orders without a journal"] += not rows
            # The nodes' copy has no reasons, and no terms for a report that came after the order's end.
            terms = reported.terms or (decision.terms if decision is not None else None)
            reason = reported.reason or (NEVER_REACHED if NODES in reported.sources else "")
            return Reported(terms, reported.sources, reported.trade_ids, reported.state, reason, 0, reported.filled)
        current = self._sources.current
        is_lost = decision is not None and (current is None or decision.generation < current.first_generation)
        if rows or (is_lost and self._state.rules > RULES_OF_OWN_UNITS):
            return Reported(decision.terms if decision is not None else rows[max(rows)].terms, [], [], S.UNKNOWN)
        return None

    def _decision_has_order(self, name: str, decision: Decided, ours: Reported | None) -> None:
        self.counts["decisions"] += 1
        if ours is None or ours.state == S.INITIALISED:
            if name in self._state.open_decisions:
                self.counts["not handed over yet"] += 1
            elif self._has_all_reports or self._state.rules <= RULES_OF_OWN_UNITS:
                text = "the journal holds neither an order nor a denial for this decision"
                self._found("decision has an order", name, text)
        elif ours.terms != decision.terms:
            price = "trigger" if name.startswith(STOP_PREFIX) else "limit"
            text = f"instrument, side, lots, {price} and step are {ours.terms}, but {decision.terms} were decided"
            self._found("decision has an order", name, text)

    def _order_has_decision(self, name: str, row: Journalled) -> None:
        """Check a sent order whose decision is not on record.

        A log marks an entry as committed shortly after the commit. A session that was killed may therefore hold an
        order whose entry is in a quorum of logs, but marked in none. The next leader commits that entry again.
        """
        if row.index > self._state.applied_index:
            if self._running:
                return
        elif not any(after < row.index <= last for after, last in self._covered):
            self.counts["orders of entries behind the checkpoint"] += 1
            return
        instrument, side, lots, limit, step = row.terms
        request = OrderRequest(
            name, instrument, side, lots, limit, TimeInForce.IOC, step, row.epoch, row.index, row.position
        )
        holders = sum(book.holds_undecided(request) for book in self._sources.books)
        if holders >= majority(len(self._state.membership.voters)):
            self.counts["orders of entries not noted as decided"] += 1
        else:
            self._found("order has a decision", name, f"no node's log marks it as decided; {holders} hold its entry")

    def _venue_agrees(
        self,
        name: str,
        ours: Reported | None,
        theirs: AtVenue | None,
        *,
        reported: tuple[int, int, int] | None,
        decision: Decided | None,
    ) -> None:
        self.counts["orders at the venue"] += theirs is not None
        rests = theirs is not None and theirs.has_trigger and theirs.status == OrderStatus.NEW
        if rests and ours is not None and self._was_resting(name, ours):
            ours = replace(ours, state=S.ACCEPTED)
        if ours is None:
            if theirs is not None and not name.startswith((PREFIX, STOP_PREFIX)):
                self.counts["foreign orders"] += 1
            elif theirs is not None and (self._has_all_reports or self._state.rules <= RULES_OF_OWN_UNITS):
                remedy = "after a power cut, start the session again so that its gateway queries the venue"
                text = f"the venue accepted it, but it is not in the journal; {remedy}"
                self._found("order is in the journal", name, text)
        elif self._is_in_doubt(ours, theirs):
            self._in_doubt(name, ours, theirs)
        elif theirs is None:
            self._is_not_at_venue(name, ours)
        elif not self._running or (ours.state in FINAL and STATE_OF[OrderStatus(theirs.status)] not in _WORKING):
            is_cut = self._accept_cut(decision, ours, theirs)
            self._compare(name, ours, theirs, reported=reported or (0, 0, 0), is_cut=is_cut)

    def _is_in_doubt(self, ours: Reported, theirs: AtVenue | None) -> bool:
        """Return whether the venue may have a newer state of the order than any gateway has reported."""
        if self._running or theirs is None or ours.state not in _WORKING:
            return ours.state in _UNSETTLED
        return (ours.state, ours.filled[0]) != (STATE_OF[OrderStatus(theirs.status)], theirs.filled[0])

    def _in_doubt(self, name: str, ours: Reported, theirs: AtVenue | None) -> None:
        if not self._has_all_reports and not ours.sources and name not in self._state.open_decisions:
            return  # its reports are among the lost ones
        self.counts["orders in doubt"] += 1
        if self._running:
            return
        there = "never received" if theirs is None else f"{theirs.status}, {theirs.filled[0]} lots filled"
        remedy = "start the session again so that its gateway queries the venue"
        self._found("order is known", name, f"{ours.state} in the journal, {there} at the venue; {remedy}")
        if theirs is None:
            return
        instrument, side = theirs.terms[:2]
        for trade_id, lots, price, fee in theirs.trades:
            if trade_id not in ours.trade_ids:
                self.unheard_lots[instrument] += side * lots
                self.unheard_cash_quanta -= side * lots * price + fee

    def _is_not_at_venue(self, name: str, ours: Reported) -> None:
        if self._running or ours.state in (*_UNSENT, S.REJECTED):
            return
        if not (ours.state == S.EXPIRED and cause_of(ours.reason) is Cause.NEVER_REACHED):
            self._found("order is at the venue", name, f"it is {ours.state}, but the venue never accepted it")
        if ours.filled[0]:
            self._found("fills", name, f"{ours.filled[0]} lots filled, but the venue never accepted the order")

    def _accept_cut(self, decision: Decided | None, ours: Reported, theirs: AtVenue) -> bool:
        """Return whether the venue has a smaller order than was decided because the gateway cut or sliced it.

        Only the sender's journal records a cut. An order that ended elsewhere is counted as unchecked.
        """
        if ours.terms is None:
            return False
        instrument, side, lots, price = ours.terms[:4]
        sent_lots = theirs.terms[2]
        if sent_lots >= lots or theirs.terms != (instrument, side, sent_lots, price):
            return False
        if ours.reason.startswith((sent_in_part(sent_lots, LACKS_CASH), sent_in_part(sent_lots, SLICED))):
            return True
        may_lack_cash = side > 0 and not self._state.limits.short_max_bps
        if not (may_lack_cash or self._state.spec.is_live) or self._is_senders_record(decision, ours):
            return False
        self.counts["orders with an unconfirmed cut"] += 1
        return True

    def _is_senders_record(self, decision: Decided | None, ours: Reported) -> bool:
        if len(ours.sources) != 1 or NODES in ours.sources:
            return False
        return decision is None or self._sources.journals[ours.sources[0]].first_generation <= decision.generation

    def _compare(
        self, name: str, ours: Reported, theirs: AtVenue, *, reported: tuple[int, int, int], is_cut: bool
    ) -> None:
        if ours.terms is not None and ours.terms[:4] != theirs.terms and not is_cut:
            self._found("order is at the venue", name, "the venue has it with different terms")
        expected = STATE_OF[OrderStatus(theirs.status)]
        if is_cut and expected == S.FILLED and ours.state != S.FILLED:  # A slice ends as filled.
            expected = S.EXPIRED
        if ours.state != expected:
            self._found(
                "order is at the venue", name, f"it is {ours.state} in the journal, {theirs.status} at the venue"
            )
        there = theirs.filled
        filled = reported if ours.filled == there and self._has_all_reports else ours.filled
        has_same_trades = set(ours.trade_ids) == {trade[0] for trade in theirs.trades}
        if filled != there or (self._has_all_reports and not has_same_trades):
            text = f"lots, value and fee are {filled} in the journal, {there} at the venue"
            self._found("fills", name, text if filled != there else "the journal and the venue name different trades")
