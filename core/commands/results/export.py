"""`tradetui export`: writes a session's recording and settled orders as Parquet, and slow cycles for Perfetto."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.commands.hosts.gather import add_local_flag, gathered
from core.commands.session_argument import NEWEST, add_session_argument, named_session, newest_session
from core.model.errors import SessionError
from core.session.process.consoles import remarks

if TYPE_CHECKING:
    from core.observe.recorder.traced_table import TracedReader
    from core.session.store import Session


def add_export_command(commands: Commands) -> None:
    export = add_command(
        commands,
        "export",
        "export a session's recording as Parquet files and a Perfetto trace",
        example="tradetui export first parquet",
    )
    add_session_argument(export, f"{NEWEST}; or a recording.duckdb")
    export.add_argument("directory", type=Path, metavar="DIR", help="directory for the files; created if missing")
    add_local_flag(export)
    export.set_defaults(run=_export)


def _export(arguments: argparse.Namespace, console: Console) -> int:
    from core.session.hosts.records import Part
    from core.session.store import Session

    file = recording_to_open(arguments.session, console)
    session, parts = Session(file.parent.resolve()), (Part.LOG, Part.JOURNAL, Part.RECORDING)
    with gathered(session, parts, console, local=arguments.local or file == arguments.session) as found:
        found.warn(console)
        export_recording(file if found.session is session else found.session.directory, arguments.directory, console)
    return 0


def recording_of(path: Path) -> Path:
    from core.session.store import Session

    return Session(path).recording_file if path.is_dir() else path


def recording_to_open(path: Path | None, console: Console) -> Path:
    """Return the recording that `path` names, as a file or a session. None selects the default session.

    Raises SessionError if there is no such recording.
    """
    if path is None:
        return newest_session(None, console, programs=True).recording_file
    return recording_of(path) if path.exists() else named_session(path).recording_file


def export_recording(path: Path, directory: Path, console: Console) -> None:
    """Export the recording's tables to `directory` as Parquet, and its slow cycles as a Chrome trace.

    If the recording is still in its session directory, the settled orders are exported too. Raises RecordingError or
    SessionError.
    """
    from core.observe.recorder.recording import SessionRecording
    from core.session.store import Session

    recording = SessionRecording(recording_of(path), read_only=True)
    try:
        for written in recording.export_parquet(directory):
            console.print(f"{written}  {written.stat().st_size:,} bytes")
        for remark in _export_slow_cycles(recording.traced, directory, console):
            remarks(console).print(remark, style="yellow")
    finally:
        recording.close()
    session = Session(recording_of(path).resolve().parent)
    if session.settings_file.exists() and any(session.directory.glob("node-*/log")):
        written = _export_orders(session, directory)
        console.print(f"{written}  {written.stat().st_size:,} bytes")


def _export_slow_cycles(table: TracedReader, directory: Path, console: Console) -> list[str]:
    """Write the slowest and the latest slow cycles as a Chrome trace, and return a message for each omission."""
    from core.observe.client.slow_cycle_trace import SLOW_CYCLES_FILE, slow_cycle_trace
    from core.observe.recorder.traced_table import TRACED_TABLE, damage_sentence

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
    import sqlite3

    from core.model.market.errors import MarketDataError
    from core.orders.accounting.orders.export import export_settled_orders
    from core.session.store.market import market_spec

    try:
        return export_settled_orders(session, market_spec(session, session.settings()).traded, directory)
    except (OSError, ValueError, RuntimeError, sqlite3.Error, MarketDataError) as error:
        raise SessionError(f"the recording was exported, but the settled orders were not: {error}") from error
