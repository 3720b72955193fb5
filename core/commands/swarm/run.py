"""`tradetui run`: trades without the monitor."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.early_end import reporting_early_end, unmanaged_text
from core.commands.launch.run import follow_run
from core.commands.settings_flags import settings_of
from core.commands.swarm.starting import start_bot
from core.session.process.consoles import remarks
from core.session.settings import ConfigError


def run_run(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.cycles is not None and arguments.cycles < 1:
        raise ConfigError(f"--cycles {arguments.cycles}: must be at least 1")
    settings = settings_of(arguments)
    cycles = arguments.cycles or settings.cycles
    if not cycles and not settings.market:
        raise ConfigError("recorded prices repeat without end; add --cycles N, or trade a live --market")
    if not cycles and arguments.json is not None:
        raise ConfigError("--json reports on a fixed number of cycles; add --cycles N")
    settings = settings.model_copy(update={"cycles": cycles})
    with reporting_early_end(settings, console, owned=True):
        started = start_bot(
            settings,
            arguments.session,
            remarks(console),
            owned=True,
            live=arguments.live,
            fresh=arguments.fresh,
            config=arguments.config,
        )
        # A resumed session's own limit includes its earlier cycles.
        settings = started.session.settings().model_copy(update={"cycles": cycles})
        work = follow_run(started, settings, json_file=arguments.json, console=console)
        is_sound = asyncio.run(work)
    if not cycles:  # Only a stop ends such a run, possibly before a gateway could report what it leaves.
        remarks(console).print(unmanaged_text(started.session), soft_wrap=True)
    return 0 if is_sound else 1
