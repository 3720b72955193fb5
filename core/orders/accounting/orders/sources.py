"""Merges all of a session's records of orders into one sequence of execution reports.

The log decides which reports are valid. The nodes' order history (`core.session.order_history`) has the essential
fields of all of them. A gateway's journal has the details, but it may be lost. It may also end with reports that never
reached the log, because the gateway was replaced first. Each report is taken from a journal if one has it, and
otherwise from the nodes' history.
"""

from __future__ import annotations

import heapq
import shutil
import sqlite3
import sys
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import islice
from operator import itemgetter
from pathlib import Path
from typing import Final, NamedTuple

from msgspec.structs import asdict

from core.model.market.spec import MarketSpec
from core.model.orders import FINAL, STOP_PREFIX, OrderRequest
from core.model.orders.reports import EVENT_NAMES, ExternalEvent, decode_event
from core.model.records import OrderState
from core.model.state.entries import REPORT_STATES
from core.model.state.stops import StopOrders
from core.orders.accounting.node_book import NodeBook, RecoveredLog, covering_logs
from core.orders.gateway.storage.reader import JournalReader
from core.orders.gateway.storage.rows import JOURNAL_NAME, SET_ASIDE_NOTE, Row
from core.session.order_history import HISTORY_FOLDER, EntryOrders, HistoryFile, history_files
from core.session.store import Session
from core.session.store.market import market_spec
from core.session.store.takeover import SettledOrder, read_handed_over, read_opening
from net.consensus.membership import majority
from net.storage.compressed import DamagedFileError
from net.storage.log import LogDamaged

NODES: Final = -1
"""The `source` of a report that is in no journal, only in the nodes' order history."""
SETTLED: Final = -3
"""The `source` of a report on an order that ended after the session, as a takeover found."""
NEWEST: Final = sys.maxsize
NOTES_MAX: Final = 1_000

_NOT_YET_READ: Final = -2
_STATE_NAMES: Final = tuple(str(state) for state in REPORT_STATES)

Terms = tuple[int, int, int, int, int]
"""Instrument, side, lots, limit in ticks and market step of an order. A stop order has its trigger as the limit."""


def terms_of(request: OrderRequest) -> Terms:
    price_ticks = request.trigger_ticks or request.limit_ticks
    return request.instrument, request.side, request.quantity_lots, price_ticks, request.step


class Report(NamedTuple):
    """The report of an order, or an event that is not decoded yet. Journals and logs share the first seven fields."""

    sequence: int
    name: str
    state: str
    trade_id: int
    lots: int
    price_ticks: int
    fee_quanta: int
    instrument: int
    side: int
    source: int
    """Index into `OrderSources.journals`, or `NODES` or `SETTLED`."""
    terms: Terms | None
    """The order's terms; None if its decision is not on record."""
    reason: str = ""
    ts_ns: int = 0
    cost: Row | None = None

    def decode(self) -> Report | ExternalEvent:
        """Return the event that this stored report holds, or the report itself if it is an order's."""
        stored = (self.name, self.state, self.price_ticks, self.fee_quanta)
        return decode_event(*stored, instrument=self.instrument, sequence=self.sequence, ts_ns=self.ts_ns) or self


@dataclass(slots=True)
class Journal:
    """One gateway journal of a session, and the range of its reports that is valid."""

    name: str
    """The journal's path within the session."""
    reader: JournalReader
    first_generation: int
    generation: int
    """The number of the last gateway appointment that wrote the journal; `first_generation` is that of the first."""
    counts_until: int = NEWEST
    """Sequence number of the journal's last valid report. Later reports had not reached the log at the failover."""


class OrderSources:
    """A session's logs, histories and journals. Create it with `order_sources`."""

    def __init__(
        self,
        session: Session,
        scratch: Path,
        stack: ExitStack,
        *,
        as_written: bool,
        every_log: bool,
        ended: Iterable[SettledOrder],
        spec: MarketSpec | None,
    ) -> None:
        self._session = session
        self.damage: dict[tuple[str, str], None] = {}
        """The file name and description of each damaged part found so far."""
        self.conflicts: dict[tuple[str, str], None] = {}
        """The subject and description of each disagreement between two copies found so far."""
        self.unread: list[str] = []
        """Journals that were set aside because of damage."""
        opening = read_opening(session)
        stops = StopOrders.from_bytes(opening.stops).orders
        self.adopted = stops | {each.request.client_order_id: each for each in opening.in_doubt}
        """The orders that the session took over, by client order id. No entry of its log has decided them."""
        self.settled = tuple({each.name: each for each in (*read_handed_over(session).orders, *ended)}.values())
        """The orders that ended after the session, as takeovers found."""
        # Read the logs first: in a running swarm, the journals and histories then cover at least what the logs count.
        self.books = self._read_logs(scratch, spec, every_log)
        self.longest = max(self.books, key=lambda book: book.state.applied_index, default=None)
        folders = sorted(session.directory.glob(f"node-*/{HISTORY_FOLDER}"))
        self._files = sorted(file for folder in folders for file in history_files(folder))
        self.journals = self._open_journals(scratch, stack, as_written)
        self._limit_journals()

    def _read_logs(self, scratch: Path, spec: MarketSpec | None, every_log: bool) -> list[NodeBook]:
        logs = {
            int(path.parent.name.removeprefix("node-")): path for path in self._session.directory.glob("node-*/log")
        }
        for node, path in logs.items():
            (scratch / f"node-{node}").mkdir()
            shutil.copy(path, scratch / f"node-{node}" / "log")
        if logs and spec is None:
            spec = market_spec(self._session, self._session.settings())
        recovered = self._recover_logs(sorted(logs), scratch, spec)
        return [log.replay() for log in (recovered if every_log else covering_logs(recovered))]

    def _recover_logs(self, nodes: list[int], scratch: Path, spec: MarketSpec | None) -> Iterator[RecoveredLog]:
        """Yield the intact logs. Raises LogDamaged if a majority is damaged: it may hold all copies of an entry."""
        damaged = 0
        for node in nodes:
            name = f"node-{node}/log"
            try:
                yield RecoveredLog(self._session, node, scratch / name, spec)
            except LogDamaged as error:
                damaged += 1
                if damaged >= min(majority(len(nodes)), majority(self._session.settings().nodes)):
                    raise LogDamaged(self._session.directory / name, error.offset, error.reason) from None
                self._note(self.damage, name, f"at byte {error.offset}: {error.reason}")

    def _open_journals(self, scratch: Path, stack: ExitStack, as_written: bool) -> list[Journal]:
        directory, journals = self._session.directory, []
        paths = [*directory.glob(f"gateway*/*/{JOURNAL_NAME}"), *directory.glob(f"gateway*/{JOURNAL_NAME}")]
        for path in paths:
            name = str(path.relative_to(directory))
            if path.parent.name.startswith("damaged") and (path.parent / SET_ASIDE_NOTE).exists():
                self.unread.append(name)
                continue
            on_damage = partial(self._note, self.damage, name)
            try:
                reader = JournalReader(path.parent, Path(tempfile.mkdtemp(dir=scratch)), on_damage, as_written)
            except sqlite3.Error as error:
                if not path.exists() or "no such table" in str(error):  # it is being set aside, or created
                    continue
                if as_written:
                    raise ValueError(f"{name}: {error}") from error
                on_damage(str(error))
                continue
            stack.enter_context(closing(reader))
            written = [(number, after) for number, _, after in reader.value("generations", ())] or [(0, 0)]
            # The journal lists only its latest generations. If it has older reports, it had older generations.
            first = written[0][0] if written[0][1] <= reader.reports_before else 0
            journals.append(Journal(name, reader, first, written[-1][0]))
        return sorted(journals, key=lambda journal: (journal.generation, journal.reader.last_sequence))

    def _limit_journals(self) -> None:
        """Set `counts_until`, the number of the last valid report, for the journal of each replaced gateway.
        A report is valid only if it reached the log before the gateway was replaced."""
        for at, journal in enumerate(self.journals):
            later = [other for other in self.journals[at + 1 :] if other.generation > journal.generation]
            # A restored copy overlaps the journal that it was made from, and starts at the same report.
            starts = (other.reader.reports_before for other in later)
            journal.counts_until = min((n for n in starts if n > journal.reader.reports_before), default=NEWEST)
        newest = self.longest.state.generations.current.number if self.longest is not None else NEWEST
        waiting = [journal for journal in self.journals if journal.generation < newest]
        counted = 0
        for entry in self.entries() if waiting else ():
            while waiting and waiting[0].generation < entry.generation:
                journal = waiting.pop(0)
                # After a gap in the copy, the appointment itself may be missing.
                is_next = entry.generation == journal.generation + 1 and not entry.reports
                journal.counts_until = min(journal.counts_until, entry.last_report if is_next else counted)
            if not waiting:
                return
            counted = entry.last_report
        for journal in waiting if self.longest is not None else ():
            if journal.counts_until == NEWEST:
                journal.counts_until = counted

    @staticmethod
    def _note(notes: dict[tuple[str, str], None], subject: str, text: str) -> None:
        if len(notes) < NOTES_MAX:
            notes[subject, text] = None

    @property
    def current(self) -> Journal | None:
        """The journal of the latest active gateway; None if it is lost or on another host."""
        return self.journals[-1] if self.journals and self.journals[-1].counts_until == NEWEST else None

    # The nodes' copy

    def covered(self) -> list[tuple[int, int]]:
        """Return the log index ranges for which order records exist, as merged and sorted (exclusive start, end)."""
        damaged = {name for name, _ in self.damage}
        files = [(file.after, file.last) for file in self._files if self._name(file) not in damaged]
        merged: list[tuple[int, int]] = []
        for after, last in sorted([*files, *((book.base_index, book.state.applied_index) for book in self.books)]):
            if merged and after <= merged[-1][1]:
                merged[-1] = (merged[-1][0], max(last, merged[-1][1]))
            else:
                merged.append((after, last))
        return merged

    def entries(self, *, compare: bool = False) -> Iterator[EntryOrders]:
        """Yield the orders of each log entry once, in order. With `compare`, read and compare every node's copy."""
        end = self.longest.state.applied_index if self.longest is not None else NEWEST
        if compare:
            folders = {file.path.parent for file in self._files}
            copies = [self._read([file for file in self._files if file.path.parent == each]) for each in folders]
        else:
            copies = [self._read(self._files)]
        before = None
        for entry in heapq.merge(*copies, *(book.orders for book in self.books), key=itemgetter(0)):
            if entry.entry > end:
                return
            if before is None or entry.entry > before.entry:
                before = entry
                yield entry
            elif entry != before and entry.without_reasons() != before.without_reasons():
                self._note(self.conflicts, f"entry {entry.entry}", "the nodes' copies of its orders differ")

    def stop_reasons(self) -> Iterator[tuple[str, int]]:
        return ((name, reason) for name, reason in self.reasons() if name.startswith(STOP_PREFIX))

    def reasons(self) -> Iterator[tuple[str, int]]:
        """Yield the client order id and the `Reason` of each order whose reason is on record."""
        yield from ((name, each.reason) for name, each in self.adopted.items())
        for entry in self.entries():
            yield from ((row.client_order_id, row.reason) for row in entry.decisions if row.reason is not None)
        yield from ((each.name, each.reason) for each in self.settled if each.name.startswith(STOP_PREFIX))

    def _read(self, files: list[HistoryFile]) -> Iterator[EntryOrders]:
        done = 0
        for file in files:
            if file.last > done:
                try:
                    yield from (entry for entry in file.read() if entry.entry > done)
                    done = file.last
                except DamagedFileError as error:
                    self._note(self.damage, self._name(file), str(error))

    def _name(self, file: HistoryFile) -> str:
        return str(file.path.relative_to(self._session.directory))

    # Reports

    def stored_reports(self) -> Iterator[Report]:
        """Yield the execution reports of the log and the journals, each once, by sequence number.
        Valid reports that have not reached the log yet are included. Lost reports leave a gap in the numbers."""
        # Newer journals first: for equal keys, `merge` keeps the order of its arguments.
        journals = [self._journal_reports(at) for at in reversed(range(len(self.journals)))]
        before = None
        for report in heapq.merge(*journals, self._node_reports(), key=itemgetter(0)):
            if report.source == _NOT_YET_READ:
                continue
            if before is None or report.sequence > before.sequence:
                before = report
                yield report
            elif report[:7] != before[:7]:
                text = f"{self.journals[before.source].name} and the nodes' logs hold different reports"
                self._note(self.conflicts, f"report {report.sequence}", text)

    def reports_from_any_copy(self) -> Iterator[Report]:
        """Yield the same as `stored_reports`, but read the other copies only if the first journal lacks a report."""
        last = 0
        if len(self.journals) == 1:
            for report in islice(self._journal_reports(0), 1, None):
                if report.sequence != last + 1:
                    break
                last += 1
                yield report
            else:
                if self.longest is not None and last >= self.longest.state.last_report:
                    return
        yield from (report for report in self.stored_reports() if report.sequence > last)

    def _journal_reports(self, source: int) -> Iterator[Report]:
        journal = self.journals[source]
        # `merge` reads one item from every source at the start. This placeholder avoids loading a page of each journal.
        yield Report(journal.reader.reports_before, "", "", 0, 0, 0, 0, 0, 0, _NOT_YET_READ, None)
        for page in journal.reader.pages():
            costs = {cost[:2]: cost for cost in page.costs}
            terms = {name: (*row[1:5], row[6]) for name, row in page.orders.items()}
            for row in page.reports:
                if row[0] > journal.counts_until:
                    return
                cost = costs.get((row[10], row[3])) if costs else None
                yield Report._make((*row[:7], row[10], row[11], source, terms.get(row[1]), row[8], row[9], cost))

    def _node_reports(self) -> Iterator[Report]:
        open_orders = {name: terms_of(each.request) for name, each in self.adopted.items()}
        for entry in self.entries():
            for decision in entry.decisions:
                open_orders[decision[0]] = decision[1:6]
            for sequence, trade_id, lots, price, fee, encoded, code in entry.reports:
                name, state = encoded.decode(errors="replace"), _STATE_NAMES[code]
                terms = open_orders.pop(name, None) if state in FINAL else open_orders.get(name)
                instrument, side = (0, 0) if terms is None else terms[:2]
                if name in EVENT_NAMES:
                    instrument, trade_id = trade_id, 0
                yield Report(sequence, name, state, trade_id, lots, price, fee, instrument, side, NODES, terms)


@contextmanager
def order_sources(
    session: Session,
    *,
    as_written: bool = False,
    every_log: bool = True,
    ended: Iterable[SettledOrder] = (),
    spec: MarketSpec | None = None,
) -> Iterator[OrderSources]:
    """Open the order records of a session, which may be running. Raises OSError, ValueError or sqlite3.Error.

    With `as_written`, journal rows that fail their checksum are used, to show what is wrong with them. Otherwise the
    nodes' order history replaces those rows. `ended` has the orders that a takeover has settled, and not stored yet.
    Without `every_log`, `books` omits the logs that add no committed entry. `spec` saves loading the market again.
    """
    with tempfile.TemporaryDirectory(prefix="tradetui-orders-") as folder, ExitStack() as stack:
        try:
            sources = OrderSources(
                session, Path(folder), stack, as_written=as_written, every_log=every_log, ended=ended, spec=spec
            )
        except (OSError, ValueError, RuntimeError) as error:
            if folder not in str(error):
                raise
            raise ValueError(str(error).replace(folder, str(session.directory))) from error
        yield sources


def settled_reports(orders: Iterable[SettledOrder], last: int) -> Iterator[Report]:
    """Yield the reports that a gateway would have made on `orders`, numbered from `last` + 1."""
    for order in orders:
        end = Report(0, order.name, order.state, 0, 0, 0, 0, *order.terms[:2], SETTLED, order.terms)
        fills = [end._replace(state=OrderState.PARTIALLY_FILLED, **asdict(each)) for each in order.fills]
        for report in (*fills, end):
            last += 1
            yield report._replace(sequence=last)


def complete_reports(sources: OrderSources) -> Iterator[Report | ExternalEvent]:
    """Yield all execution reports in order, and then those of the orders that ended after the session.

    Raises ValueError if a report, or the order of a fill, is missing.
    """
    remedy = "copy the missing `gateway*` or `node-*/history` folders into the session"
    last = 0
    for report in sources.reports_from_any_copy():
        if report.sequence != last + 1:
            raise ValueError(
                f"the gateway's order reports {last + 1} to {report.sequence - 1} are missing or damaged; {remedy}"
            )
        if report.lots and report.terms is None:
            raise ValueError(
                f"the order that the gateway's report {report.sequence} refers to is missing or damaged; {remedy}"
            )
        last = report.sequence
        yield report.decode()
    counted = sources.longest.state.last_report if sources.longest is not None else 0
    expected = max(counted, sources.current.reader.last_sequence if sources.current is not None else 0)
    if last < expected and (last < counted or not sources.books):
        raise ValueError(f"the gateway's order reports {last + 1} to {expected} are missing or damaged; {remedy}")
    yield from settled_reports(sources.settled, last)
