"""The page of an export by the key `e`: the report's one page, with links to the other files of its folder."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from core.model.loop import Loop
from core.model.records import SwarmSnapshot
from core.model.text.formats import ZONE, TimeForm, format_time
from core.model.text.plain_text import counted
from core.model.toggles import from_dict, listed
from core.observe.analysis.captions import CaptionKind
from core.observe.analysis.conclusion import conclude
from core.observe.analysis.results.table import Results
from core.observe.client.hangs.description import hang_notes
from core.observe.client.profile.gathered import ProfileSummary, summary_of
from core.observe.client.profile_snapshot import DIFF_FILE, TRACE_FILE
from core.observe.client.slow_cycle_trace import SLOW_CYCLES_FILE, slow_cycle_trace
from core.observe.report.layout import Document, Link, Paragraph, Section, to_html
from core.observe.report.page.flame import flame_picture
from core.observe.report.page.functions import functions_section, hot_functions
from core.observe.report.page.keys import keys_section
from core.observe.report.page.notes import notes_sections
from core.observe.report.page.opening import opening_section
from core.observe.report.results.document import write_results
from core.observe.report.toggle_names import setting_name
from core.session.store import Session
from core.timing.stacks import HTML_FILE, SESSION_FILE, FlameFrame, flame_of_session

PAGE_FILE: Final = "report.html"
_OTHER_FILES: Final = {
    f"a/{HTML_FILE}": "pyinstrument's page on setting A",
    DIFF_FILE: "what each function and wait costs under A and under B, in µs per decision",
    SESSION_FILE: "the samples, for pyinstrument --load",
    TRACE_FILE: "the last cycles of every process, for ui.perfetto.dev",
    SLOW_CYCLES_FILE: "slow and usual cycles with their causes, for ui.perfetto.dev",
    "results.md": "what each key did",
    "results.csv": "the same for a spreadsheet, with the numbers of the measured cycles",
}


def finish_export(
    folder: Path,
    snapshot: SwarmSnapshot,
    results: Results,
    *,
    profile: FlameFrame | None,
    summary: ProfileSummary | None,
    with_slow_cycles: bool,
) -> None:
    """Add the results and the page to the export in `folder`. Of an A/B pair, `profile` is B's. Raises OSError.

    The slow cycles are added if they are asked for, or if the export has no other trace.
    """
    write_results(folder, results, snapshot.loop, snapshot.captions)
    if snapshot.traced and (with_slow_cycles or not (folder / TRACE_FILE).exists()):
        (folder / SLOW_CYCLES_FILE).write_text(slow_cycle_trace(snapshot.traced), encoding="utf-8")
    loop = snapshot.loop
    conclusion = conclude(results, snapshot)
    sections = [opening_section(conclusion, snapshot), keys_section(conclusion.table, loop)]
    if profile is not None:
        page = HTML_FILE if (folder / HTML_FILE).exists() else f"b/{HTML_FILE}"
        sections.append(_functions(profile, summary, loop, Link("The whole call tree, by pyinstrument", page)))
    sections += notes_sections(_notes(snapshot, summary))
    links = [Link(f"{name}: {about}", name) for name, about in _OTHER_FILES.items() if (folder / name).exists()]
    sections.append(Section("Files", tuple(links), is_folded=True))
    at = format_time(snapshot.taken_ns, TimeForm.MINUTE, with_zone=False)
    document = Document(
        title="Where the cycle's time goes",
        subtitle=f"session {snapshot.session}, after {snapshot.cycles_total:,} cycles, {at} {ZONE}",
        sections=tuple(section for section in sections if section.blocks),
    )
    (folder / PAGE_FILE).write_text(to_html(document), encoding="utf-8")


def stored_functions(session: Session, loop: Loop) -> Section | None:
    """Return the flame graph and the top functions of the session's latest profile; None if none was taken."""
    try:
        samples = (session.directory / SESSION_FILE).read_bytes()
        return _functions(flame_of_session(samples), summary_of(samples), loop, link=None)
    except FileNotFoundError:
        return None
    except (OSError, ValueError):
        return Section("Top functions", (Paragraph(f"The session's {SESSION_FILE} cannot be read."),))


def _functions(profile: FlameFrame, summary: ProfileSummary | None, loop: Loop, link: Link | None) -> Section:
    """Return the section on a profile. Only that of a swarm's cycle has a `summary`, and a flame graph."""
    functions = hot_functions(profile)
    caption = "Each function's own share of the sampled time."
    outside = 1.0 - sum(each.share for each in functions)
    if outside >= 0.1:  # enough to explain why the functions' shares are small
        caption += f" Waits and unsampled time take {outside:.0%}."
    section = functions_section(functions, caption, link)
    if summary is None or not summary.cycles or not profile.total_us:
        return section
    setting = setting_name(from_dict(summary.toggles), loop.switches)
    footing = f"From {counted(summary.cycles, 'sampled cycle')} with {setting}."
    return Section("The cycle across all processes", (flame_picture(profile, footing), *section.blocks))


def _notes(snapshot: SwarmSnapshot, summary: ProfileSummary | None) -> list[str]:
    notes = hang_notes(snapshot.hangs, snapshot.traced)
    if summary is not None:
        notes += [f"{warning}." for warning in summary.warnings()]
    lasting = [each for each in snapshot.captions if CaptionKind.of(each) in (CaptionKind.SETTING, CaptionKind.LINK)]
    if lasting:
        notes.append(f"Measured with {listed(lasting)}.")
    if passing := [each for each in snapshot.captions if each not in lasting]:
        notes.append(f"The last cycles ran with {listed(passing)}.")
    return notes
