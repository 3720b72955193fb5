"""Checks a session's files: no decision lost, no order sent twice, and cash exact to the last unit.

There are three independent sources: the nodes' logs and histories say what was decided and counted, the gateways'
journals what was sent and reported, and the venue's journal what was accepted and traded. `verify` streams all three,
archives included, and compares them order by order (`core.orders.accounting.orders`), so its memory does not depend on
their size. If a source is missing, it checks the rest and says what it left out.

It does not disturb a running swarm, and counts orders in flight without calling them errors. It reads the venue first,
then the logs, then the journals, so a journal always knows at least as much as the other two. In a stopped session
nothing is in flight: an order that got no response is a finding, until the next start queries the venue. A stop
order that rests is none: it is meant to outlast the swarm.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from core.exchanges.local.journal import TRADER, journal_path, read_events
from core.model.market.errors import MarketDataError
from core.model.orders import STOP_PREFIX
from core.model.orders.reports import ExternalEvent, Touch, Transfer
from core.model.rule_history import RULES_OF_OWN_UNITS
from core.model.state.portfolio import Portfolio
from core.orders.accounting.node_book import NodeBook
from core.orders.accounting.orders.by_order import Decided, FactsByOrder, Journalled, VenueAccount, reported_orders
from core.orders.accounting.orders.checks import UNDELIVERED, OrderChecks
from core.orders.accounting.orders.sources import NEWEST, NODES, OrderSources, Report, order_sources
from core.orders.gateway.storage.rows import JOURNAL_NAME, STOP_ORDER
from core.session.genesis import genesis_state, starting_portfolio
from core.session.store import Session, SessionError
from core.session.store.market import market_spec
from core.session.store.use import is_in_use

FINDINGS_MAX: Final = 10_000
"""Maximum number of findings listed; further ones are only counted."""
_ORDER_COUNTS: Final = (
    *("decisions", "denied by the gateway", "not handed over yet", "orders sent"),
    *("orders of entries behind the checkpoint", "orders of entries not noted as decided"),
)
_STOP_COUNTS: Final = ("stop orders", "stop orders that traded", "stop orders left resting")
_VENUE_COUNTS: Final = ("orders at the venue", "orders in doubt", "foreign orders")


@dataclass(frozen=True, slots=True)
class Finding:
    """An inconsistency in a session's records."""

    rule: str
    """The name of the violated rule, such as `logs agree`, `decision has an order`, `fills` or `cash`."""
    subject: str
    text: str

    def __str__(self) -> str:
        return f"{self.rule}: {self.subject}: {self.text}"


@dataclass(slots=True)
class Verification:
    """The result of `verify`: counts of what was compared, and the inconsistencies found."""

    counts: dict[str, int] = field(default_factory=dict)
    findings: list[Finding] = field(default_factory=list)
    parameters: dict[str, float] = field(default_factory=dict)
    """Parameters of the user's strategy at the end of the log; those that were never set are omitted."""
    unchecked: list[str] = field(default_factory=list)
    """What could not be checked, and why. These items do not count as errors."""
    has_all_orders: bool = True
    """False if the execution reports or decisions of some orders were not available."""

    @property
    def is_clean(self) -> bool:
        return not self.findings


def verify(session: Session) -> Verification:
    """Check that the nodes' logs, the gateways' journals and the built-in venue's records, if any, agree.

    Raises SessionError if a file that is needed is missing or unreadable.
    """
    try:
        with closing(FactsByOrder()) as facts:
            return _verify(session, facts)
    except SessionError:
        raise
    except (OSError, ValueError, RuntimeError, sqlite3.Error, MarketDataError) as error:
        codes = [getattr(each, "sqlite_errorcode", None) for each in (error, error.__cause__)]
        remedy = "; set TMPDIR to a folder with more free space" if sqlite3.SQLITE_FULL in codes else ""
        raise SessionError(f"{session.directory.name} cannot be verified: {error}{remedy}") from error


def _verify(session: Session, facts: FactsByOrder) -> Verification:
    name, settings = session.directory.name, session.settings()
    running = session.running() is not None or is_in_use(session.directory)
    venue = None if settings.venue_address else journal_path(session.directory / "venue")
    if venue is not None and not venue.is_file():
        if not session.is_spread():
            raise SessionError(f"{name} has no venue/{venue.name}; nothing was traded")
        venue = None
    start = starting_portfolio(settings, market_spec(session, settings))
    account = None if venue is None else VenueAccount(TRADER, [0] * start.instruments)
    written_ns = 0 if venue is None else venue.stat().st_mtime_ns
    if venue is not None and account is not None:
        facts.add(account.orders(read_events(venue)))
    with order_sources(session, as_written=True) as sources:
        if sources.longest is None and not (session.is_spread() and sources.journals):
            cause = "the logs are on the nodes' hosts" if session.is_spread() else "nothing has been decided"
            raise SessionError(f"{name} holds no node's log; {cause}")
        longest = sources.longest or _absent_log(session)
        state = longest.state
        if not sources.journals and not state.last_report and not state.generations.current.number:
            raise SessionError(f"{name} has no gateway/{JOURNAL_NAME}; nothing was traded")
        # The swarm may have been started meanwhile, or its processes may run without a supervisor.
        running = running or session.running() is not None
        running = running or (venue is not None and venue.stat().st_mtime_ns != written_ns)
        cause = "the session trades at an outside venue" if settings.venue_address else "they are on another host"
        verdict = _Comparison(sources, longest, facts, account, start, running).run(without_venue=cause)
        if not sources.books:
            verdict.counts["entries"] = 0
            del verdict.counts["fills that no log counts yet"]
        return verdict


def _absent_log(session: Session) -> NodeBook:
    """Return an empty stand-in for a missing node log, so that orders are checked without their decisions."""
    settings = session.settings()
    state = genesis_state(settings, market_spec(session, settings), session.first_roster())
    state.applied_index = NEWEST
    return NodeBook(0, NEWEST, {}, {}, state, {}, {})


class _Comparison:
    """Checks a session's logs, reports and balances against each other, and applies `OrderChecks` to each order."""

    def __init__(
        self,
        sources: OrderSources,
        longest: NodeBook,
        facts: FactsByOrder,
        account: VenueAccount | None,
        start: Portfolio,
        running: bool,
    ) -> None:
        """`account` is None if the venue's records are missing. `start` is the portfolio before the first fill."""
        self._sources = sources
        self._books = sources.books
        self._longest = longest
        self._facts = facts
        self._account = account
        self._start = start
        self._running = running
        self._has_all_reports = True
        self._verdict = Verification(parameters=longest.state.parameters)

    def run(self, without_venue: str = "") -> Verification:
        """Run all checks. If the venue's records are missing, `without_venue` tells the user why."""
        self._logs_agree()
        self._facts.add(self._decisions())
        self._facts.add(self._journal_rows())
        self._facts.add(reported_orders(self._checked_reports()))
        for instrument, trade_id, times in self._facts.repeated_trades():
            self._found("fills", f"trade {trade_id}", f"reported {times} times for instrument {instrument}")
        checks = OrderChecks(
            self._sources,
            self._longest,
            self._found,
            running=self._running,
            has_venue=self._account is not None,
            has_all_reports=self._has_all_reports,
        )
        for name, facts in self._facts.orders():
            checks.check(name, facts)
        names = _ORDER_COUNTS if self._account is None else (*_ORDER_COUNTS, *_VENUE_COUNTS)
        self._verdict.counts |= {name: checks.counts[name] for name in names}
        if undelivered := checks.counts[UNDELIVERED]:
            self._verdict.counts[UNDELIVERED] = undelivered
        self._count_stops(checks.counts)
        if vetoed := checks.counts["vetoed after the commit"]:
            self._count(vetoed_after_the_commit=vetoed)
        if self._has_all_reports:
            self._ended_orders_are_counted(+checks.ended)
        if self._account is not None and not self._running:
            self._cash_balances(self._account, checks)
        for subject, text in self._sources.damage:
            self._found("files are intact", subject, text)
        for subject, text in self._sources.conflicts:
            self._found("copies agree", subject, text)
        self._name_what_is_missing(checks.counts, without_venue)
        return self._verdict

    def _found(self, rule: str, subject: object, text: str) -> None:
        if len(self._verdict.findings) < FINDINGS_MAX:
            self._verdict.findings.append(Finding(rule, str(subject), text))
        else:
            self._count(further_findings=self._verdict.counts.get("further findings", 0) + 1)

    def _count(self, **counts: int) -> None:
        self._verdict.counts |= {name.replace("_", " "): count for name, count in counts.items()}

    def _count_stops(self, counts: Counter[str]) -> None:
        found = {name: counts[name] for name in _STOP_COUNTS}
        found["stop orders taken over"] = sum(name.startswith(STOP_PREFIX) for name in self._sources.adopted)
        settled_stops = sum(each.name.startswith(STOP_PREFIX) for each in self._sources.settled)
        found["stop orders that ended after the session"] = settled_stops
        found["other orders that ended after the session"] = len(self._sources.settled) - settled_stops
        self._verdict.counts |= {name: count for name, count in found.items() if count}

    def _logs_agree(self) -> None:
        """Check that all nodes hold the same entry at each index."""
        chosen: dict[int, tuple[int, tuple[object, ...]]] = {}
        for book in self._books:
            for index, (epoch, entry) in book.entries.items():
                ours = (epoch, entry.kind, entry.payload)
                node, theirs = chosen.setdefault(index, (book.node, ours))
                if theirs != ours:
                    self._found("logs agree", f"entry {index}", f"nodes {node} and {book.node} hold different entries")
        self._states_agree()
        self._count(nodes=len(self._books), entries=self._longest.state.applied_index, entries_replayed=len(chosen))
        self._count(gateway_generations=self._longest.state.generations.current.number)

    def _states_agree(self) -> None:
        """Check that all nodes reach the same state, and report the first entry at which one does not."""
        held: dict[int, tuple[int, bytes]] = {}
        for book in self._books:
            for index, ours in sorted(book.hashes.items()):
                node, theirs = held.setdefault(index, (book.node, ours))
                if theirs != ours:
                    text = f"its state after entry {index} differs from that of node {node}"
                    self._found("states agree", f"node {book.node}", text)
                    break

    def _decisions(self) -> Iterator[tuple[str, Decided]]:
        for entry in self._sources.entries(compare=True):
            for row in entry.decisions:
                yield row[0], Decided(row[1:6], row[6])
        for book in self._books:  # a checkpoint holds the decisions that were open then
            for name, each in book.decisions.items():
                if each.committed.entry.index <= book.base_index:
                    terms = (each.instrument, each.side, each.quantity, each.limit_price, each.step)
                    yield name, Decided(terms, each.generation)

    def _journal_rows(self) -> Iterator[tuple[str, Journalled]]:
        for source, journal in enumerate(self._sources.journals):
            for row in journal.reader.orders():
                terms = (row[1], row[2], row[3], row[4], row[6])
                order = Journalled(source, terms, row[7], row[8], row[9], row[10], row[11:14], row[14], row[15])
                order.has_trigger = row[5] == STOP_ORDER
                yield row[0], order

    def _checked_reports(self) -> Iterator[Report | ExternalEvent]:
        """Yield all reports, and check that they have no gaps and add up to each node's positions and cash."""
        state = self._longest.state
        positions, cash = self._start.positions.tolist(), self._start.cash
        books = sorted(self._books, key=lambda book: -book.state.last_report)
        last = reports = fills = uncounted = transfers = unbooked = touches = 0
        for stored in self._sources.stored_reports():
            if stored.sequence != last + 1:
                self._reports_are_missing(last + 1, stored.sequence - 1)
            elif stored.source == NODES and self._journal_with(stored.sequence):
                self._found("reports", f"report {stored.sequence}", "the logs count it, but its journal lacks it")
            while books and books[-1].state.last_report < stored.sequence:
                self._book_holds(books.pop(), positions, cash)
            last, reports = stored.sequence, reports + 1
            match report := stored.decode():
                case Report():
                    positions[report.instrument] += report.side * report.lots
                    cash -= report.side * report.lots * report.price_ticks + report.fee_quanta
                    # after a failover, known trades are repeated with 0 lots
                    if report.trade_id and (report.lots or report.fee_quanta):
                        self._facts.add_trade(report.instrument, report.trade_id)
                        fills, uncounted = fills + 1, uncounted + (last > state.last_report)
                case Transfer() if state.rules >= RULES_OF_OWN_UNITS:
                    positions[report.instrument] += report.lots
                    cash += report.cash_quanta
                    if not report.is_trade:
                        transfers += 1
                        unbooked += last > state.last_report
                case Touch():
                    touches += 1
            yield report
        if last < state.last_report:
            self._reports_are_missing(last + 1, state.last_report)
        held = max((journal.reader.last_sequence for journal in self._sources.journals), default=0)
        if held < state.last_report and state.rules <= RULES_OF_OWN_UNITS:
            text = f"its log counts {state.last_report} reports, the journal holds {held}"
            self._found("reports", f"node {self._longest.node}", text)
        for book in books:
            self._book_holds(book, positions, cash)
        # A fill that arrived after the nodes stopped is uncounted until the next start's leader commits its report.
        self._count(reports=reports, fills=fills, fills_that_no_log_counts_yet=uncounted)
        if touches:
            self._count(touches_of_watched_stops=touches)
        if transfers:
            self._count(transfers=transfers)
        if unbooked and self._books:
            self._verdict.unchecked.append(
                f"{unbooked:,} transfers: reported, but not yet marked as committed in any log"
            )

    def _journal_with(self, sequence: int) -> bool:
        """Return whether some gateway journal should hold report number `sequence`. Archived reports do not count."""
        return any(
            max(each.reader.reports_before, each.reader.archived.sequence)
            < sequence
            <= min(each.reader.last_sequence, each.counts_until)
            for each in self._sources.journals
        )

    def _reports_are_missing(self, first: int, last: int) -> None:
        if self._journal_with(last):
            self._found("reports", "sequence", f"reports {first} to {last} are missing")
        else:
            self._verdict.unchecked.append(
                f"reports {first:,} to {last:,}, their orders, and positions and cash after them: no journal, archive"
                " or node's history here holds these reports"
            )
        self._has_all_reports = False

    def _book_holds(self, book: NodeBook, positions: list[int], cash: int) -> None:
        state, last = book.state, book.state.last_report
        if not self._has_all_reports:
            return
        if state.portfolio.positions.tolist() != positions:
            text = f"its positions differ from the sum of reports 1 to {last}"
            self._found("fills are in the position", f"node {book.node}", text)
        if state.portfolio.cash != cash:
            text = f"it holds {state.portfolio.cash} quanta, but reports 1 to {last} add up to {cash}"
            self._found("cash", f"node {book.node}", text)

    def _ended_orders_are_counted(self, ended: Counter[str]) -> None:
        """Check that the state machine's counts of ended orders match those computed from the execution reports."""
        state = self._longest.state
        theirs = Counter({str(kind): count for kind, count in state.orders_closed.items()})
        if ended != theirs:
            text = f"the reports end {dict(ended)}, but the log counts {dict(theirs)}"
            self._found("ended orders", f"report {state.last_report}", text)

    def _cash_balances(self, account: VenueAccount, checks: OrderChecks) -> None:
        """Check that the venue's balances equal the newest journal's starting balances plus all fills."""
        journal = self._sources.current
        baseline = None if journal is None else journal.reader.value("baseline")
        if journal is None or (baseline is None and journal.first_generation > 1):
            text = "the venue's balances: the newest gateway generation left no journal with starting balances here"
            self._verdict.unchecked.append(text)
            return
        if baseline is None:
            if checks.counts["orders at the venue"]:
                self._found("cash", "baseline", "the journal was never reconciled with the venue")
            return
        if account.cash_quanta is None:
            self._found("cash", "the venue's account", "the venue's journal never opens this account")
            return
        traded = journal.reader.totals()
        cash = baseline[0] + traded.cash_quanta + checks.unheard_cash_quanta
        if cash != account.cash_quanta:
            text = f"{cash} quanta in the journal, {account.cash_quanta} at the venue"
            self._found("cash", "the venue's account", text)
        lots = [held + traded.lots.get(at, 0) + checks.unheard_lots[at] for at, held in enumerate(baseline[1:])]
        if lots != account.lots:
            text = f"{lots} lots in the journal, {account.lots} at the venue"
            self._found("fills are in the position", "the venue's account", text)
        self._count(cash_quanta=account.cash_quanta)

    def _name_what_is_missing(self, counts: Counter[str], without_venue: str) -> None:
        self._verdict.has_all_orders = self._has_all_reports and not counts["orders of entries behind the checkpoint"]
        unchecked = self._verdict.unchecked
        unchecked += [f"{name}: this journal was set aside because it is damaged" for name in self._sources.unread]
        if orders := counts["orders without a journal"]:
            unchecked.append(
                f"the gateway's own record of {orders:,} orders: their journal is lost or on another host, so the"
                " nodes' copy was checked instead"
            )
        if orders := counts["orders with an unconfirmed cut"]:
            unchecked.append(
                f"why {orders:,} orders are smaller at the venue than decided: their gateway may have cut them to"
                " the cash or the order limit, but its journal is missing or lacks their end"
            )
        if orders := counts["orders of entries behind the checkpoint"]:
            unchecked.append(f"the decisions of {orders:,} orders: no node's log or history here reaches back to them")
        if self._account is None:
            unchecked.append(f"the venue's own records of orders and balances: {without_venue}")
            unchecked.append(
                "whether the log's positions and cash equal the account's: `tradetui status` shows that while the"
                " swarm runs"
            )
            if in_doubt := sorted(self._longest.state.generations.in_doubt):
                unchecked.append(
                    f"the fills of orders in doubt ({len(in_doubt):,}, such as {in_doubt[0]}): the venue has not"
                    " reported their outcome; `tradetui resolve` lists them while the swarm runs"
                )
        elif self._running:
            unchecked.append("orders in flight and the venue's balances: the swarm is running")
