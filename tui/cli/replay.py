"""`tradetui replay`: opens the monitor on a session's recording."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_number
from core.commands.session_argument import NEWEST, add_session_argument, recording_to_open
from core.session.process.consoles import remarks


def add_replay_command(commands: Commands) -> None:
    replay = add_command(
        commands, "replay", "open the monitor on the recording of a session", example="tradetui replay first --cycle 50"
    )
    add_session_argument(replay, f"{NEWEST}; or a recording.duckdb")
    add_number(
        replay, "--speed X", 1.0, "playback speed of the recording, as a multiple of real time; 0 starts paused", low=0
    )
    add_number(replay, "--cycle N", None, "start the replay at the end of this cycle")
    replay.add_argument(
        "--csv",
        type=Path,
        metavar="FILE",
        help="write the timings of the recorded spans up to --cycle (or the end) as CSV instead of opening the monitor",
    )
    replay.set_defaults(run=_replay)


def _replay(arguments: argparse.Namespace, console: Console) -> int:
    from core.observe.recorder.recording import SessionRecording
    from core.observe.recorder.replay import Replay, write_csv
    from core.session.store import Session

    file = recording_to_open(arguments.session, console)
    session = Session(file.parent.resolve())
    client = Replay(SessionRecording(file, read_only=True), arguments.speed, was_killed=session.was_killed())
    if arguments.csv is not None:
        write_csv(client, arguments.cycle, arguments.csv)
        remarks(console).print(f"{arguments.csv}: written", style="dim")
        return 0
    from core.observe.analysis.experiment_log import read_experiments
    from tui.cli.running import new_app, run_app
    from tui.keys import own_keys

    if arguments.cycle is not None:
        client.seek_to_cycle(arguments.cycle)
    kept, _ = read_experiments(session.experiments_file)
    app = new_app(client, clock_ns=lambda: client.now_ns, keymap=own_keys(), experiments=kept)
    asyncio.run(run_app(app))
    return 0
