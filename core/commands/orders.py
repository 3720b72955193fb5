"""Arguments and handlers of `tradetui kill`, `reduce`, `resume`, `verify` and `pnl`."""

from __future__ import annotations

import argparse
import asyncio
from dataclasses import asdict
from typing import Any, Final

from rich.console import Console
from rich.table import Table

from core.commands.arguments import Commands
from core.commands.hosts.gather import add_local_flag, gathered
from core.commands.session_argument import NEWEST, add_session_argument, newest_session, running_session
from core.runtime.errors import SessionError
from core.runtime.output_file import add_json_flag, write_json
from core.runtime.plain_text import plain
from net.former_names import forward

_TRADING: Final = {
    "kill": "kill switch: send no further order and cancel the open ones, except stops",
    "reduce": "only allow orders that bring a position closer to zero",
    "resume": "resume trading after `tradetui kill`, `reduce` or `flatten`",
}


def add_order_commands(commands: Commands) -> None:
    for name, text in _TRADING.items():
        command = commands.add_parser(name, help=text)
        command.add_argument(
            "--reason",
            default="",
            help="reason for the change of trading state; shown in every monitor and kept in the log",
        )
        add_session_argument(command)
        command.set_defaults(run=_change_trading)
        if name == "kill":
            command.add_argument("--all", action="store_true", help="halt all your swarms, wherever their folders are")
            command.add_argument(
                "--cancel-stops",
                action="store_true",
                help="also cancel the stop orders that rest at the exchange; `tradetui resume` places them again",
            )
            command.set_defaults(run=_kill)
    proof = commands.add_parser(
        "verify", help="check in a session's logs and journals that no decision was lost and no order was sent twice"
    )
    add_session_argument(proof, NEWEST)
    add_json_flag(proof)
    add_local_flag(proof)
    proof.set_defaults(run=_verify)
    pnl = commands.add_parser("pnl", help="show the profit, drawdown, turnover, hit rate and slippage of a session")
    add_session_argument(pnl, NEWEST)
    add_local_flag(pnl)
    pnl.set_defaults(run=_show_performance)


def _show_performance(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.results.pnl import show_performance, trading_parts

    session = newest_session(arguments.session, console)
    with gathered(session, trading_parts(session), console, local=arguments.local) as found:
        found.warn(console)
        show_performance(found.session, console, found.last_step)
    return 0


def _verify(arguments: argparse.Namespace, console: Console) -> int:
    from core.accounting.verify import verify
    from core.runtime.hosts.records import Part

    session = newest_session(arguments.session, console)
    with gathered(session, (Part.VENUE, Part.LOG, Part.JOURNAL), console, local=arguments.local) as records:
        verdict = verify(records.session)
    verdict.unchecked[:0] = map(plain, records.missing)
    table = Table("", "", show_header=False, show_edge=False)
    for name, count in verdict.counts.items():
        table.add_row(name, f"{count:,}")
    for name, value in sorted(verdict.parameters.items()):
        table.add_row(f"parameter {name}", f"{value:,.10g}")
    console.print(table)
    for finding in verdict.findings:
        console.print(str(finding), style="bold red", highlight=False)
    for text in verdict.unchecked:
        console.print(f"not checked: {text}", style="yellow", highlight=False, markup=False)
    if arguments.json is not None:
        found = [asdict(finding) for finding in verdict.findings]
        document: dict[str, Any] = {"session": session.directory.name, "counts": verdict.counts, "findings": found}
        document["parameters"] = verdict.parameters
        document["unchecked"] = verdict.unchecked
        document["has_all_orders"] = verdict.has_all_orders
        write_json(arguments.json, document)
    said = "clean: every decision has its order or denial, and all cash is accounted for"
    if verdict.unchecked:
        said = "clean: no fault in what could be checked"
    if not verdict.has_all_orders:
        said += "; some orders could not be checked, because their records are missing"
    console.print(said if verdict.is_clean else f"{len(verdict.findings)} findings", style="bold")
    return 0 if verdict.is_clean else 1


def _kill(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.swarm.kill import kill_all, kill_one

    if not arguments.all:
        halt = kill_one(arguments.session, arguments.reason, console, cancels_stops=arguments.cancel_stops)
        return 0 if asyncio.run(halt) else 1
    if arguments.session is not None:
        raise SessionError("nothing was halted: give either --all or a session")
    return 0 if asyncio.run(kill_all(arguments.reason, console, cancels_stops=arguments.cancel_stops)) else 1


def _change_trading(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.other_swarms import name_other_swarms
    from core.commands.swarm.trading import STATE_OF, change_trading

    session = running_session(arguments.session)
    work = change_trading(session, STATE_OF[arguments.command], arguments.reason, console)
    try:
        return 0 if asyncio.run(work) else 1
    finally:
        if arguments.session is None and arguments.command == "reduce":
            name_other_swarms(session, "reduce", console)


# Keep the names that release 0.1 defined in this module importable.
__getattr__ = forward("core.commands.bench")
