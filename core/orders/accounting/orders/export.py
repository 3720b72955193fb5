"""Exports every order that has ended, from the journals, their archives and the nodes' order history.

Unlike the session's recording, these sources are complete. The recorder misses updates that a gateway had not sent
before it died, and deletes the older half of a full recording.
"""

from __future__ import annotations

import csv
import tempfile
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Final

import duckdb

from core.market import sql
from core.model.market.spec import Instruments, scaled_one
from core.model.orders import FINAL, STOP_PREFIX
from core.model.proposals import EXIT_NAMES
from core.orders.accounting.orders.by_order import FactsByOrder, Reported, StopReason, reported_orders, summed
from core.orders.accounting.orders.sources import complete_reports, order_sources
from core.session.store import Session

FILE_NAME: Final = "settled_orders.parquet"
COLUMNS: Final = {
    "client_order_id": "VARCHAR",
    "last_report": "BIGINT",
    "step": "BIGINT",
    "instrument": "VARCHAR",
    "side": "VARCHAR",
    "quantity": "DOUBLE",
    "limit_price": "DOUBLE",
    "state": "VARCHAR",
    "filled_quantity": "DOUBLE",
    "average_price": "DOUBLE",
    "fee": "DOUBLE",
    "trigger_price": "DOUBLE",
    "stop_reason": "VARCHAR",
    "stop_filled_ns": "BIGINT",
}
MEMORY_MB: Final = 256


def export_settled_orders(session: Session, traded: Instruments, directory: Path) -> Path:
    """Write one row per ended order to `directory`, and return the file.

    Raises ValueError if reports are missing, and OSError or sqlite3.Error.
    """
    path = directory / FILE_NAME
    with tempfile.TemporaryDirectory(prefix="tradetui-export-") as folder:
        table = Path(folder) / "orders.csv"
        with table.open("w", encoding="utf-8", newline="") as file:
            csv.writer(file).writerows(_rows(session, traded))
        types = ", ".join(f"{sql.literal(name)}: {sql.literal(kind)}" for name, kind in COLUMNS.items())
        dialect = "auto_detect = false, header = false, delim = ',', quote = '\"', escape = '\"'"
        query = f"SELECT * FROM read_csv({sql.input_file(table)}, columns = {{{types}}}, {dialect})"
        config = {"memory_limit": f"{MEMORY_MB} MB", "threads": 1}
        try:
            with closing(sql.connect(reads=[table], writes=[path], scratch=Path(folder), config=config)) as db:
                db.execute(f"COPY ({query} ORDER BY last_report) TO {sql.output_file(path)} (FORMAT parquet)")
        except duckdb.Error as error:
            raise OSError(f"{path} cannot be written: {' '.join(str(error).split())}") from None
    return path


def _rows(session: Session, traded: Instruments) -> Iterator[tuple[object, ...]]:
    with closing(FactsByOrder()) as facts, order_sources(session, every_log=False) as sources:
        facts.add(reported_orders(complete_reports(sources)))
        if facts.has_stop_orders():
            facts.add((name, StopReason(reason)) for name, reason in sources.stop_reasons())
        for name, parts in facts.orders():
            reported = [part for part in parts if isinstance(part, Reported)]
            if not reported:
                continue
            order = summed(reported)
            if order.state not in FINAL or order.terms is None:
                continue
            at, side, lots, limit_ticks, step = order.terms
            tick, lot = traded.tick_sizes[at], traded.lot_sizes[at]
            filled_lots, value_quanta, fee_quanta = order.filled
            stop: tuple[object, ...] = (None, None, None)
            if name.startswith(STOP_PREFIX):
                reason = next((EXIT_NAMES.get(part.reason) for part in parts if isinstance(part, StopReason)), None)
                stop = (limit_ticks * tick, reason, order.filled_ns or None)
                limit_ticks = 0
            yield (
                *(name, order.sequence, step, traded.symbols[at], "buy" if side > 0 else "sell"),
                *(scaled_one(lots, lot), limit_ticks * tick, order.state, scaled_one(filled_lots, lot)),
                *(value_quanta / filled_lots * tick if filled_lots else 0.0, fee_quanta * tick * lot),
                *stop,
            )
