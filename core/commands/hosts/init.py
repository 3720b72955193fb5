"""`tradetui init`: creates a swarm for several hosts, whose only member is this host's operator."""

from __future__ import annotations

import argparse

from rich.console import Console

from core.commands.hosts.common import say
from core.commands.hosts.founding import init_swarm
from core.commands.launch.preflight import check_new_session
from core.commands.launch.start import take_from_exchange
from core.commands.settings_flags import settings_of
from core.exchanges.connectors.live_venue import why_kept_here
from core.orders.takeover.account import warn_of_positions
from core.session.home import sessions_root
from core.session.settings import ConfigError
from core.strategy.trial.patience import Patience

NEXT_STEPS = """\
Admit {nodes} nodes, a gateway and any further hosts, each with its own role and address:
  tradetui invite | ssh HOST tradetui join - --role node --address HOST:PORT | tradetui admit -
Admit a second operator too (--role operator): if this machine is lost, nobody else can control the swarm.
Then, for each host:
  tradetui invite --found | ssh HOST tradetui join -
  ssh HOST tradetui start"""


def run_init(arguments: argparse.Namespace, console: Console) -> int:
    name = arguments.name
    if "/" in name or name.startswith(".") or not name.isprintable() or not name:
        raise ConfigError(f"{name!r} cannot name a swarm; use a word such as desk, or give a folder with --session")
    settings = settings_of(arguments)
    if reason := why_kept_here(settings):
        raise ConfigError(reason)
    traded, readiness = check_new_session(settings, Patience(say), describe=say)
    for text in readiness.accept():
        say(text)
    settings, traded = take_from_exchange(settings, traded, say)
    if settings.venue_address:
        warn_of_positions(settings, traded, say)
    session = init_swarm(settings, arguments.session or sessions_root() / name, traded)
    console.print(f"created {session.directory} with the key of operator-0")
    say(NEXT_STEPS.format(nodes=settings.nodes))
    return 0
