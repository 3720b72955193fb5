"""`tradetui bench all`, `table` and `toggles`."""

from __future__ import annotations

import argparse
from pathlib import Path

from rich.console import Console

from core.commands.arguments import Commands, add_command
from core.lab.bench_commands.benchmark import measured_by
from core.lab.bench_commands.swarms import open_latency_exchange
from core.session.process.consoles import print_error, remarks
from core.session.process.output_file import output_file


def add_bench_all(subjects: Commands) -> None:
    every = add_command(
        subjects,
        "all",
        "measure everything that docs/reference/bench.md shows, in one interleaved run that can be resumed",
        example="tradetui bench all --short --json bench.json",
    )
    every.add_argument(
        "--json",
        type=output_file,
        metavar="FILE",
        required=True,
        help="JSON file for the results; give the same file again to resume an interrupted run",
    )
    every.add_argument(
        "--md", type=Path, metavar="FILE", help="also write the benchmark results to this file as Markdown"
    )
    every.add_argument(
        "--short",
        action="store_true",
        help="run a shorter benchmark, with wider confidence intervals; it stops within 20 minutes, and the same "
        "command then measures what is left",
    )
    every.add_argument(
        "--only", metavar="TEXT", default="", help="run only the benchmark tasks with this text in their name"
    )
    every.set_defaults(run=_all)
    table = add_command(
        subjects,
        "table",
        "print the results of `tradetui bench all` as Markdown",
        example="tradetui bench table bench.json",
    )
    table.add_argument("json", type=Path, metavar="FILE", help="the JSON file that `tradetui bench all` wrote")
    table.add_argument(
        "--md",
        type=Path,
        metavar="FILE",
        help="write the Markdown table of results to this file instead of standard output",
    )
    table.add_argument(
        "--readme",
        type=Path,
        metavar="FILE",
        help="also write the headline benchmark figures into this README file, between its `bench` comment markers",
    )
    table.add_argument(
        "--add",
        nargs="+",
        type=Path,
        default=[],
        metavar="PART",
        help="first add these other benchmarks' JSON files to FILE; each table must come from one run",
    )
    table.set_defaults(run=_table)
    toggles = add_command(
        subjects,
        "toggles",
        "measure each toggle under the condition that it is designed for, such as a slow link or venue",
        example="tradetui bench toggles b --short",
    )
    toggles.add_argument(
        "keys",
        nargs="*",
        metavar="KEY",
        help="toggles to measure, by name or by their key in the monitor (9: all together); default: every key",
    )
    toggles.add_argument(
        "--short", action="store_true", help="run a shorter benchmark, with wider confidence intervals"
    )
    measured_by(toggles, "core.lab.bench.published.toggles:bench_toggles")


def _all(arguments: argparse.Namespace, console: Console) -> int:
    from core.lab.bench.published.all import bench_all, parts_of
    from core.lab.bench.published.document import read_document, to_markdown

    parts = parts_of(arguments.short, open_latency_exchange)
    failed = bench_all(arguments.short, arguments.json, arguments.only, console, parts)
    if arguments.md is not None:
        arguments.md.write_text(to_markdown(read_document(arguments.json)), encoding="utf-8")
    for each in failed:
        print_error(each, console)
    if failed:
        remarks(console).print("run the same command again to retry the failed benchmark tasks", style="dim")
    return 1 if failed else 0


def _table(arguments: argparse.Namespace, console: Console) -> int:
    from core.lab.bench.published.document import read_document, to_markdown, write_readme

    document = read_document(arguments.json, arguments.add)
    if arguments.readme is not None:
        write_readme(arguments.readme, document)
    text = to_markdown(document)
    if arguments.md is not None:
        arguments.md.write_text(text, encoding="utf-8")
    if arguments.md is None and arguments.readme is None:
        console.print(text, soft_wrap=True)
    return 0
