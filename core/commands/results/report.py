"""`tradetui report`: a session's profile as text, Markdown, JSON or one HTML file."""

from __future__ import annotations

import argparse
from collections.abc import Callable
from dataclasses import asdict
from typing import Any

from rich.console import Console
from rich.text import Text

from core.commands.hosts.gather import gathered
from core.commands.results.compare import toggles_of
from core.commands.results.ledger_page import Trading, read_trading
from core.commands.results.pnl import trading_parts
from core.commands.session_argument import newest_session
from core.model.hangs import hangs_json
from core.model.text.plain_text import plain
from core.model.toggles import ANY_FIELD_OF_KEY, key_of
from core.observe.report.document import document_of, document_without_timing
from core.observe.report.evidence import TooFewCyclesError, read_evidence
from core.observe.report.export import stored_functions
from core.observe.report.layout import Document, to_html, to_markdown
from core.observe.report.report import make_report, to_dict, trading_fields
from core.observe.report.slow_causes import SlowCauses, read_slow_causes
from core.session.hosts.records import Part
from core.session.process.consoles import remarks
from core.session.process.output_file import write_json
from core.session.settings import ConfigError
from core.session.store import Session, SessionError


def run_report(arguments: argparse.Namespace, console: Console) -> int:
    session = newest_session(arguments.session, console, programs=True)
    if session.is_program:
        return _report_on_program(session, arguments, console)
    toggles = toggles_of(arguments.toggles)
    days = parse_days(arguments.days)
    is_traders = bool(session.settings().strategy)
    # The built-in agents fill several orders per cycle, so their ledger soon costs more than the rest of the report.
    needs_ledger = is_traders or arguments.json is not None
    parts = trading_parts(session) if needs_ledger else ()
    with gathered(session, (*parts, Part.RECORDING), console, local=arguments.local) as found:
        found.warn(console)
        trading = read_trading(found.session, found.last_step) if needs_ledger else Trading()
        if is_traders and trading.problem:
            remarks(console).print(Text(plain(f"the report has no trading result: {trading.problem}"), "yellow"))
        try:
            evidence = read_evidence(found.session, toggles)
        except TooFewCyclesError as error:
            if not trading.sections or toggles is not None:
                raise
            name = session.directory.name
            values = {"session": name, **trading_fields(trading.earned, trading.bot)}
            document = document_without_timing(name, trading.sections, error.reason, was_killed=session.was_killed())
            return _write(
                document, values.copy, f"only the trading result of {name}: too few cycles", arguments, console
            )
        slow = read_slow_causes(found.session, condition=evidence.condition)
    functions = stored_functions(session, evidence.end.loop)
    report = make_report(evidence, days, trading.earned, trading.bot)
    about = f"{len(evidence.cycles):,} cycles of {evidence.session}"
    document = document_of(report, slow, functions=functions, ledger=trading.sections, was_killed=session.was_killed())
    return _write(document, lambda: to_dict(report) | _slow_field(slow), about, arguments, console)


def _report_on_program(session: Session, arguments: argparse.Namespace, console: Console) -> int:
    from core.observe.report.program.document import document_of, document_without_cycles
    from core.observe.report.program.findings import make_program_report, read_run, to_dict

    if arguments.days:
        raise ConfigError("--days ranks a swarm's optimisations, and this session is a profiled program; omit it")
    try:
        report = make_program_report(session, toggles_of(arguments.toggles))
    except SessionError:
        run = read_run(session)
        if run.end.cycles or not run.program.hangs:
            raise
        name = session.directory.name
        values = {"session": name, "command": run.program.command, "hangs": hangs_json(run.program.hangs)}
        return _write(document_without_cycles(name, run.program), values.copy, name, arguments, console)
    about = f"{len(report.cycles):,} cycles of {report.session}"
    slow = read_slow_causes(session, report.run.program.former_cycles)
    document = document_of(report, slow)
    return _write(document, lambda: to_dict(report) | _slow_field(slow), about, arguments, console)


def _slow_field(slow: SlowCauses | None) -> dict[str, Any]:
    return {"slow_causes": None if slow is None else asdict(slow)}


def _write(
    document: Document,
    values: Callable[[], dict[str, Any]],
    about: str,
    arguments: argparse.Namespace,
    console: Console,
) -> int:
    """Write the files that `arguments` name, or else print the report."""
    if arguments.md is not None:
        arguments.md.write_text(to_markdown(document), encoding="utf-8")
    if arguments.json is not None:
        write_json(arguments.json, values())
    if arguments.html is not None:
        arguments.html.write_text(to_html(document), encoding="utf-8")
    written = [str(path) for path in (arguments.html, arguments.md, arguments.json) if path is not None]
    if written:
        remarks(console).print(f"{', '.join(written)}: {about}")
    else:
        from rich.markdown import Markdown

        console.print(Markdown(to_markdown(document)))
    return 0


def parse_days(text: str) -> dict[str, float]:
    """Parse `--days`, such as `x=2,z=0.5`, into the estimated days of work per toggle. Raises ConfigError."""
    found: dict[str, float] = {}
    for part in filter(None, text.split(",")):
        key, _, value = part.strip().partition("=")
        try:
            days = float(value)
        except ValueError:
            days = 0.0
        if (key := key_of(key)) not in ANY_FIELD_OF_KEY or not 0.0 < days < 10_000.0:
            raise ConfigError(
                f"--days {part!r}: expected KEY=DAYS, a toggle's key or name and a number of days above 0 and below "
                "10,000, such as x=2"
            )
        found[key] = days
    return found
