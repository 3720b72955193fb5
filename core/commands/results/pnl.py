"""`tradetui pnl`: what a bot has earned since its first start."""

from __future__ import annotations

import argparse
import contextlib
import gc
from collections.abc import Iterator

from rich.console import Console

from core.commands.hosts.gather import gathered
from core.commands.results.earnings import Earnings
from core.commands.session_argument import newest_session
from core.model.errors import SessionError
from core.observe.ledger.chain import read_ledger
from core.observe.ledger.round_trips import ROUND_TRIP_COLUMNS
from core.observe.report.spreadsheet import write_table
from core.session.hosts.records import Part
from core.session.process.output_file import write_json
from core.session.settings import ConfigError
from core.session.store import Session


def run_pnl(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.json and arguments.round_trips and arguments.json.resolve() == arguments.round_trips.resolve():
        raise ConfigError(f"--round-trips {arguments.round_trips} would overwrite the file of --json; name another")
    session = newest_session(arguments.session, console)
    with gathered(session, trading_parts(session), console, local=arguments.local) as found, _without_collections():
        found.warn(console)
        earnings = Earnings(read_ledger(found.session, found.last_step))
        _write_files(earnings, arguments)  # The command ends at once if a reader such as `head` closes the output.
        earnings.show(console)
    return 0


def _write_files(earnings: Earnings, arguments: argparse.Namespace) -> None:
    if arguments.json is not None:
        write_json(arguments.json, earnings.to_dict())
    if arguments.round_trips is not None:
        try:
            write_table(arguments.round_trips, ROUND_TRIP_COLUMNS, earnings.trip_rows(), overwrite=True)
        except OSError as error:
            raise SessionError(f"--round-trips {arguments.round_trips} cannot be written: {error.strerror}") from error


@contextlib.contextmanager
def _without_collections() -> Iterator[None]:
    """Pause the garbage collector, which would scan the growing lists of fills again and again."""
    was_enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if was_enabled:
            gc.enable()


def trading_parts(session: Session) -> tuple[Part, ...]:
    """Return the parts of the members' records from which the ledger is read."""
    settings = session.settings()
    trades = (Part.LOG, Part.JOURNAL if settings.venue_address else Part.VENUE)
    return (*trades, Part.PRICES) if settings.market else trades
