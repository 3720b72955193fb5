"""`tradetui tune`: finds the fastest setting on a new swarm, without the monitor."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_new_session_flag
from core.commands.settings_flags import add_settings_flags, settings_of
from core.session.process.consoles import remarks
from core.session.process.output_file import add_json_flag, output_file
from core.session.settings import ConfigError, Settings


def add_tune_command(commands: Commands) -> None:
    tune = add_command(
        commands,
        "tune",
        "find the fastest setting, and the fastest with Byzantine safety",
        example="tradetui tune --link delay=5ms --html tuned.html",
    )
    tune.add_argument("--html", type=output_file, metavar="FILE", help="also write the report as one HTML file")
    add_json_flag(tune)
    add_new_session_flag(tune)
    add_settings_flags(tune)
    tune.set_defaults(run=_tune)


def refuse_outside_venue(settings: Settings) -> None:
    if settings.venue_address:
        raise ConfigError(
            "tuning keeps switching the optimisations, also to Raft, so it does not run while orders go to an outside "
            "venue; leave out the setting venue_address, and imitate the venue with --venue-latency-ms"
        )


def _tune(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.research.tune.running import tune_swarm, write_results
    from core.commands.swarm.starting import start_new_swarm
    from core.observe.analysis.experiment_run import STOPPED_BY_HAND

    settings = settings_of(arguments)
    refuse_outside_venue(settings)
    started = start_new_swarm(settings, arguments.session, remarks(console), owned=True, live=False)
    tuner = asyncio.run(tune_swarm(started, remarks(console)))
    write_results(started.session, tuner, html_file=arguments.html, json_file=arguments.json, console=console)
    return 0 if tuner.failure in ("", STOPPED_BY_HAND) else 1
