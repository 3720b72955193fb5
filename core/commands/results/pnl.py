"""`tradetui pnl`: what a bot has earned since its first start."""

from __future__ import annotations

import argparse
import contextlib
import gc
from collections.abc import Iterator
from typing import TYPE_CHECKING

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.commands.hosts.gather import add_local_flag, gathered
from core.commands.session_argument import NEWEST, add_session_argument, newest_session
from core.model.errors import SessionError
from core.session.hosts.records import Part
from core.session.process.output_file import add_json_flag, output_file, write_json
from core.session.settings import ConfigError

if TYPE_CHECKING:
    from core.session.store import Session


def add_pnl_command(commands: Commands) -> None:
    pnl = add_command(
        commands,
        "pnl",
        "show what a bot has earned since its first start: in all, by day or month, by symbol and by trade",
        example="tradetui pnl first",
    )
    add_session_argument(pnl, NEWEST)
    add_json_flag(pnl)
    pnl.add_argument(
        "--round-trips", type=output_file, metavar="FILE", help="write every closed position to this file as CSV"
    )
    add_local_flag(pnl)
    pnl.set_defaults(run=_pnl)


def _pnl(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.results.earnings import Earnings
    from core.observe.ledger.chain import read_ledger
    from core.observe.ledger.round_trips import ROUND_TRIP_COLUMNS
    from core.observe.report.spreadsheet import write_table

    if arguments.json and arguments.round_trips and arguments.json.resolve() == arguments.round_trips.resolve():
        raise ConfigError(f"--round-trips {arguments.round_trips} would overwrite the file of --json; name another")
    session = newest_session(arguments.session, console)
    with gathered(session, trading_parts(session), console, local=arguments.local) as found, _without_collections():
        found.warn(console)
        earnings = Earnings(read_ledger(found.session, found.last_step))
        earnings.show(console)
    if arguments.json is not None:
        write_json(arguments.json, earnings.to_dict())
    if arguments.round_trips is not None:
        try:
            write_table(arguments.round_trips, ROUND_TRIP_COLUMNS, earnings.trip_rows(), overwrite=True)
        except OSError as error:
            raise SessionError(f"--round-trips {arguments.round_trips} cannot be written: {error.strerror}") from error
    return 0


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
