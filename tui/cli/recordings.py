"""Arguments and handlers of `tradetui replay` and `export`."""

from __future__ import annotations

import argparse
from pathlib import Path

from rich.console import Console

from core.commands.remote.gather import add_local_flag, gathered
from core.commands.session_argument import (
    FINISHED,
    add_session_argument,
)
from core.runtime.consoles import remarks
from core.runtime.settings import ConfigError
from tui.cli.parser import Commands


def add_replay_command(commands: Commands) -> None:
    """Add `tradetui replay`."""
    replay = commands.add_parser("replay", help="open the monitor on the recording of a session")
    add_session_argument(replay, f"{FINISHED}; or a recording.duckdb")
    replay.add_argument(
        "--speed",
        type=float,
        default=1.0,
        metavar="X",
        help="playback speed of the recording, as a multiple of real time; 0 starts paused",
    )
    replay.add_argument("--cycle", type=int, metavar="N", help="start the replay at the end of this cycle")
    replay.add_argument(
        "--csv",
        type=Path,
        metavar="FILE",
        help="write the timings of the recorded spans up to --cycle (or the end) as CSV instead of opening the monitor",
    )
    replay.set_defaults(run=_replay)


def _replay(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.export import recording_to_open
    from core.recorder.recording import SessionRecording
    from core.recorder.replay import Replay, write_csv

    if arguments.speed < 0:
        raise ConfigError(f"--speed {arguments.speed:g}: must be 0 or more")
    file = recording_to_open(arguments.session, console)
    client = Replay(SessionRecording(file, read_only=True), arguments.speed)
    if arguments.csv is not None:
        write_csv(client, arguments.cycle, arguments.csv)
        remarks(console).print(f"{arguments.csv}: written", style="dim", highlight=False)
        return 0
    from core.analysis.experiment_log import read_experiments
    from core.runtime.session import Session, sessions_root
    from tui.app import FRAME_S, MonitorApp
    from tui.keys import own_keys

    if arguments.cycle is not None:
        client.seek_to_cycle(arguments.cycle)
    theme = sessions_root().parent / "theme"
    kept, _ = read_experiments(Session(file.parent).experiments_file)
    MonitorApp(
        client, clock_ns=lambda: client.now_ns, tick_s=FRAME_S, keymap=own_keys(), theme_file=theme, experiments=kept
    ).run()
    return 0


def add_export_command(commands: Commands) -> None:
    """Add `tradetui export`."""
    export = commands.add_parser("export", help="export a session's recording as Parquet files")
    add_session_argument(export, f"{FINISHED}; or a recording.duckdb")
    export.add_argument(
        "directory", type=Path, metavar="DIR", help="directory for the Parquet files; created if missing"
    )
    add_local_flag(export)
    export.set_defaults(run=_export)


def _export(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.export import export_recording, recording_to_open
    from core.runtime.hosts.records import Part
    from core.runtime.session import Session

    file = recording_to_open(arguments.session, console)
    session, parts = Session(file.parent.resolve()), (Part.LOG, Part.JOURNAL, Part.RECORDING)
    with gathered(session, parts, console, local=arguments.local or file == arguments.session) as found:
        found.warn(console)
        export_recording(file if found.session is session else found.session.directory, arguments.directory, console)
    return 0
