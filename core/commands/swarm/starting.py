"""Starts a new swarm for `tradetui` and `tradetui run`."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from rich.console import Console

from core.commands.other_swarms import confirm_shared_account
from core.gateway.adapters.live_venue import confirm_live
from core.launch import start
from core.market.spec import Instruments
from core.runtime.registry.stranded import refuse_occupied_folder
from core.runtime.settings import Settings
from core.strategy.load import check_strategies


def start_new_swarm(
    settings: Settings, directory: Path | None, console: Console, *, owned: bool, live: bool
) -> start.StartedSwarm:
    """Check the strategy, the market and the venue, create a session, and start its swarm.

    At an exchange, the session takes over what earlier sessions left open. For `owned` and `live`, see `start_swarm`.
    Raises ConfigError or SessionError.
    """
    say = partial(console.print, style="dim", highlight=False, markup=False)
    check_strategies(settings)
    traded = start.check_data(settings, say=say, with_dates=True)
    confirm_live(settings, live)
    instruments = traded if isinstance(traded, Instruments) else traded.market.traded
    if not start.reads_account(settings):
        confirm_shared_account(settings, instruments.symbols, console)
        session = start.new_session(settings, directory, traded=traded, console=console)
        return start.start_swarm(settings, owned=owned, session=session, live=live)
    # Imported late, because it loads the code of the nodes and the gateway.
    from core.commands.takeover.new_session import account_lock, create_successor

    if directory is not None:
        refuse_occupied_folder(directory)
    with account_lock(settings, say):
        confirm_shared_account(settings, instruments.symbols, console)
        session = create_successor(settings, traded, directory=directory, console=console)
        return start.start_swarm(session.settings(), owned=owned, session=session, live=live)
