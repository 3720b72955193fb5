"""The arguments of the commands that read a session's records."""

from __future__ import annotations

import argparse
from pathlib import Path

from core.commands.arguments import Commands, add_command, add_number, handler
from core.commands.session_argument import NEWEST, add_session_argument, session_directory
from core.session.process.output_file import add_json_flag, output_file


def add_verify_command(commands: Commands) -> None:
    verify = add_command(
        commands,
        "verify",
        "check in a session's logs and journals that no decision was lost and no order was sent twice",
        example="tradetui verify first",
    )
    add_session_argument(verify, NEWEST)
    add_json_flag(verify)
    _add_local_flag(verify)
    verify.set_defaults(run=handler("core.commands.results.verify:run_verify"))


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
    _add_local_flag(pnl)
    pnl.set_defaults(run=handler("core.commands.results.pnl:run_pnl"))


def add_report_command(commands: Commands) -> None:
    report = add_command(
        commands,
        "report",
        "report where a session's cycles spend their time, what helped, and what your strategy earned",
        example="tradetui report first --html first.html",
    )
    add_session_argument(report, NEWEST)
    report.add_argument("--html", type=Path, metavar="FILE", help="write the report as one HTML file")
    report.add_argument("--md", type=Path, metavar="FILE", help="write the report as a Markdown file")
    add_json_flag(report)
    _add_local_flag(report)
    report.add_argument(
        "--toggles",
        metavar="TOGGLES",
        help="report on the cycles that ran with these toggles; default: the toggles at the start of the last"
        " experiment",
    )
    report.add_argument(
        "--days",
        metavar="KEY=N,...",
        default="",
        help="your estimate of the days of work that each optimisation would take, such as x=2 for two days on toggle "
        "x; the report ranks them by time saved per day",
    )
    report.set_defaults(run=handler("core.commands.results.report:run_report"))


def add_compare_command(commands: Commands) -> None:
    compare = add_command(
        commands,
        "compare",
        "compare two sessions by the time of each stage of the cycle, or by profit; exit code 1 if the second "
        "is clearly worse, 3 if it cannot tell",
        example="tradetui compare first second",
    )
    compare.add_argument(
        "before",
        type=session_directory,
        metavar="A",
        help="a session, or a timing profile that `tradetui compare --keep` saved",
    )
    compare.add_argument(
        "after",
        type=session_directory,
        metavar="B",
        nargs="?",
        help="the second session or saved profile to compare; omit it to only save the timing profile of the first "
        "with --keep",
    )
    compare.add_argument(
        "--by",
        choices=("time", "profit"),
        default="time",
        help="what to compare between the sessions: the time of each span (a stage of the cycle), or the profit over "
        "the same market steps",
    )
    add_number(compare, "--threshold %", 5.0, "ignore slowdowns smaller than this percentage", low=0, high=1_000)
    compare.add_argument(
        "--toggles",
        metavar="TOGGLES",
        help="compare the cycles that ran with these toggles; default: the toggles most common in both sessions",
    )
    compare.add_argument(
        "--keep",
        type=Path,
        metavar="FILE",
        help="save the timing profile of the second session (or of the only one given) to this file for later "
        "comparison",
    )
    compare.add_argument("--print-only", action="store_true", help="exit with code 0 whatever the comparison shows")
    add_json_flag(compare)
    compare.set_defaults(run=handler("core.commands.results.compare:run_compare"))


def add_export_command(commands: Commands) -> None:
    export = add_command(
        commands,
        "export",
        "export a session's recording as Parquet files and a Perfetto trace",
        example="tradetui export first parquet",
    )
    add_session_argument(export, f"{NEWEST}; or a recording.duckdb")
    export.add_argument("directory", type=Path, metavar="DIR", help="directory for the files; created if missing")
    _add_local_flag(export)
    export.set_defaults(run=handler("core.commands.results.export:run_export"))


def _add_local_flag(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--local", action="store_true", help="for a swarm on several hosts: read only this host's files, and ask nobody"
    )
