"""`tradetui export`: writes a session's recording and settled orders as Parquet, and slow cycles for Perfetto."""

from __future__ import annotations

import argparse
import sqlite3
from pathlib import Path

from rich.console import Console

from core.commands.hosts.gather import gathered
from core.commands.session_argument import recording_to_open
from core.model.errors import SessionError
from core.model.market.errors import MarketDataError
from core.observe.client.slow_cycle_trace import SLOW_CYCLES_FILE, slow_cycle_trace
from core.observe.recorder.recording import SessionRecording
from core.observe.recorder.traced_table import TRACED_TABLE, TracedReader, damage_sentence
from core.orders.accounting.orders.export import export_settled_orders
from core.session.hosts.records import Part
from core.session.process.consoles import remarks
from core.session.store import Session
from core.session.store.market import market_spec


def run_export(arguments: argparse.Namespace, console: Console) -> int:
    file = recording_to_open(arguments.session, console)
    session, parts = Session(file.parent.resolve()), (Part.LOG, Part.JOURNAL, Part.RECORDING)
    with gathered(session, parts, console, local=arguments.local or file == arguments.session) as found:
        found.warn(console)
        export_recording(file if found.session is session else found.session.directory, arguments.directory, console)
    return 0


def export_recording(path: Path, directory: Path, console: Console) -> None:
    """Export the recording's tables to `directory` as Parquet, and its slow cycles as a Chrome trace.

    If the recording is still in its session directory, the settled orders are exported too. Raises RecordingError or
    SessionError.
    """
    file = recording_to_open(path, console)
    recording = SessionRecording(file, read_only=True)
    try:
        for written in recording.export_parquet(directory):
            console.print(f"{written}  {written.stat().st_size:,} bytes")
        for remark in _export_slow_cycles(recording.traced, directory, console):
            remarks(console).print(remark, style="yellow")
    finally:
        recording.close()
    session = Session(file.resolve().parent)
    if session.settings_file.exists() and any(session.directory.glob("node-*/log")):
        written = _export_orders(session, directory)
        console.print(f"{written}  {written.stat().st_size:,} bytes")


def _export_slow_cycles(table: TracedReader, directory: Path, console: Console) -> list[str]:
    """Write the slowest and the latest slow cycles as a Chrome trace, and return a message for each omission."""
    if not table.exists():
        return [f"{SLOW_CYCLES_FILE} was not written: the recording is from a release that did not trace slow cycles"]
    (traced, damaged), (_, slow, _), path = table.kept(), table.totals(), directory / SLOW_CYCLES_FILE
    path.write_text(slow_cycle_trace(traced), encoding="utf-8")
    console.print(f"{path}  {path.stat().st_size:,} bytes")
    messages = [damage_sentence(damaged)] if damaged else []
    if (count := sum(each.verdict is not None for each in traced)) + len(damaged) < slow:
        messages.append(
            f"{path.name} has the {count} slowest or latest of {slow:,} slow cycles in {TRACED_TABLE}.parquet"
        )
    return messages


def _export_orders(session: Session, directory: Path) -> Path:
    try:
        return export_settled_orders(session, market_spec(session, session.settings()).traded, directory)
    except (OSError, ValueError, RuntimeError, sqlite3.Error, MarketDataError) as error:
        raise SessionError(f"the recording was exported, but the settled orders were not: {error}") from error
