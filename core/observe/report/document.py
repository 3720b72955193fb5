"""The sections of a swarm's report, in their order: one page, and then the folded details."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from core.model.node_status import strategy_faults, strategy_warnings
from core.model.records import SwarmSnapshot
from core.model.text.formats import ZONE, TimeForm, format_amount, format_time
from core.model.text.plain_text import plain
from core.model.toggles import listed
from core.model.trade_changes import INCOMPLETE, ChangeCount
from core.observe.analysis.captions import CaptionKind, is_injected
from core.observe.analysis.statistics import in_condition
from core.observe.client.fits import fit_summary
from core.observe.client.hangs.description import hang_notes
from core.observe.report.details.cycle import cycle_sections, measured_under
from core.observe.report.details.demonstration import demonstration_sections
from core.observe.report.details.keys import key_details
from core.observe.report.layout import Block, Document, Note, Paragraph, ReportTable, Section, Tiles
from core.observe.report.page.keys import keys_section
from core.observe.report.page.notes import notes_sections, unread_cycles_notes
from core.observe.report.page.opening import opening_section
from core.observe.report.report import Report
from core.observe.report.slow_causes import SlowCauses, main_cause, slow_causes_section

TIMING_TITLE: Final = "Where the cycle's time goes"
TRADING_TITLE: Final = "Trading result"
CHANGES_SHOWN: Final = 4


def document_of(
    report: Report,
    slow: SlowCauses | None = None,
    functions: Section | None = None,
    ledger: Sequence[Section] = (),
    *,
    was_killed: bool = False,
) -> Document:
    """Lay out a report. `functions` is the section on a profile, if one was taken.

    `ledger` is the trading page, which comes first if a user's strategy traded.
    """
    evidence = report.evidence
    conclusion = evidence.conclusion
    opening = opening_section(conclusion, evidence.end)
    keys = keys_section(conclusion.table, evidence.end.loop)
    profile = () if functions is None else (functions,)
    notes = notes_sections((*_ending_notes(was_killed), *_notes(report), *main_cause(slow)))
    causes = slow_causes_section(slow, evidence.end.hangs)
    details = [key_details(report, conclusion.table), *cycle_sections(report), causes]
    changes = changes_section(evidence.changes, is_complete=evidence.are_changes_complete)
    if ledger:
        title = TRADING_TITLE
        page = (*ledger, *notes, replace(opening, title=TIMING_TITLE), *profile)
        details = [changes, keys, *details]
    else:
        title = TIMING_TITLE
        page = (opening, keys, *profile, *notes)
        details += [_recorded_totals(evidence.final), changes]
    if not evidence.settings.strategy:
        details += demonstration_sections(report)
    details.append(measured_under(report))
    return Document(
        title=title,
        subtitle=f"session {evidence.session}, report made {report.made} {ZONE}",
        sections=(*page, *(replace(section, is_folded=True) for section in details)),
    )


def document_without_timing(session: str, ledger: Sequence[Section], why: str, *, was_killed: bool) -> Document:
    """Lay out a trader's report on a session whose cycles are too few to be timed, as on daily bars."""
    timing = Section(TIMING_TITLE, (Paragraph(f"This session cannot be timed: {why}."),))
    made = format_time(time.time_ns(), TimeForm.MINUTE)
    notes = notes_sections(_ending_notes(was_killed))
    return Document(TRADING_TITLE, f"session {session}, report made {made}", (*ledger, *notes, timing))


def _ending_notes(was_killed: bool) -> list[str]:
    note = (
        "The session was killed, or its machine went down, so its last seconds may be missing."
        " `tradetui verify` shows whether orders were left in doubt."
    )
    return [note] if was_killed else []


def _notes(report: Report) -> list[str]:
    """Return what a reader of the page alone must not miss."""
    evidence = report.evidence
    nodes = evidence.end.nodes
    notes = unread_cycles_notes(evidence.cycles_recorded)
    notes += hang_notes(evidence.end.hangs, evidence.final.traced)
    notes += [f"Your strategy: {plain(text)}" for text in (*strategy_faults(nodes), *strategy_warnings(nodes))]
    notes += [f"Your strategy at the end: {text}" for text in fit_summary(evidence.end, with_unreachable=True)]
    captions = evidence.caption_history.told(in_condition(evidence.end.cycles, evidence.condition))
    if artificial := [each for each in captions if is_injected(each) or CaptionKind.of(each) is CaptionKind.LINK]:
        notes.append(f"Measured with {listed(artificial)}.")
    return notes


def _recorded_totals(final: SwarmSnapshot) -> Section:
    """Lay out the account as it was last recorded. Unlike the ledger, this takes no longer with more fills."""
    remark = Paragraph("`tradetui pnl` has the final profit and the trades.")
    results = final.results
    if results is None:
        return Section("What it earned", (remark,))
    tiles = [("equity", format_amount(final.equity))]
    if results.is_drawdown_exact:
        tiles.append(("largest drawdown", f"{results.drawdown_fraction:.2%}"))
    tiles.append(("fees", format_amount(results.fees, final.equity)))
    tiles.append(("turnover", format_amount(results.turnover, final.equity)))
    note = Note("This session's last recorded totals, which may lack the fills of its last second.")
    return Section("What it earned", (Tiles(tuple(tiles)), note, remark))


def changes_section(changes: tuple[ChangeCount, ...], *, is_complete: bool = True) -> Section:
    """Lay out what was cut, vetoed, denied or left unfilled, with the setting that controls each reason."""
    blocks: list[Block] = []
    if changes:
        commonest = sorted(changes, key=lambda each: -each.count)[:CHANGES_SHOWN]
        rows = tuple((plain(each.word), plain(each.reason), each.setting, f"{each.count:,}") for each in commonest)
        caption = "Each instrument counts once per market step and reason."
        if len(commonest) < len(changes):
            caption += f" The commonest of {len(changes)} reasons; `--json` has all."
        blocks.append(ReportTable(("change", "reason", "controlled by", "count"), rows, caption, text_columns=3))
    if not is_complete:
        blocks.append(Paragraph(f"{INCOMPLETE.capitalize()}."))
    return Section("Changed trades", tuple(blocks) or (Paragraph("No trade was cut, vetoed, denied or unfilled."),))
