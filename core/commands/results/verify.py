"""`tradetui verify`: checks that a session's logs and journals agree, and prints what it found."""

from __future__ import annotations

import argparse
from dataclasses import asdict
from typing import Any

from rich.console import Console
from rich.table import Table

from core.commands.hosts.gather import gathered
from core.commands.session_argument import newest_session
from core.model.text.plain_text import plain
from core.orders.accounting.verify import verify
from core.session.hosts.records import Part
from core.session.process.output_file import write_json


def run_verify(arguments: argparse.Namespace, console: Console) -> int:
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
        console.print(str(finding), style="bold red")
    for text in verdict.unchecked:
        console.print(f"not checked: {text}", style="yellow")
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
