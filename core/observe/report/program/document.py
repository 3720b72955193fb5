"""The content of the report on a profiled program, section by section."""

from __future__ import annotations

from dataclasses import replace
from pathlib import PurePath
from typing import Final

from core.model.hangs import HangState, final_hangs
from core.model.loop import UNTIMED, short_names
from core.model.program import ProgramState, ProgramStatus
from core.model.text.formats import ZONE
from core.model.text.plain_text import duration
from core.model.tries import NOT_A_SANDBOX
from core.observe.analysis.conclusion import conclude
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.slow_cycles import sentence
from core.observe.analysis.statistics import cycle_parts
from core.observe.analysis.tries import try_lines
from core.observe.client.hangs.description import hang_notes, hang_sentence, hang_summary
from core.observe.client.slowdowns import slowdown_sentence, unclear_growth_notes
from core.observe.report.evidence import CYCLES_MIN
from core.observe.report.experiment_words import effect_text, processor_words
from core.observe.report.layout import Block, Document, Headline, Items, Paragraph, ReportTable, Section
from core.observe.report.overload import overload_of
from core.observe.report.page.functions import HotFunction, functions_section
from core.observe.report.page.history import history_picture
from core.observe.report.page.keys import keys_section, other_results
from core.observe.report.page.notes import notes_sections, unread_cycles_notes
from core.observe.report.page.opening import cycle_tiles, overload_warning, stage_picture, start_and_end
from core.observe.report.program.findings import ProgramReport
from core.observe.report.results.conclusion import conclusion_text
from core.observe.report.slow_causes import SlowCauses, main_cause, slow_causes_section

PARTS_SHOWN: Final = 4
PART_SHARE_MIN: Final = 0.02


def document_of(report: ProgramReport, slow: SlowCauses | None = None) -> Document:
    program = report.run.program
    conclusion = conclude(report.results, report.run.end)
    table = conclusion.table
    headline, notes = _findings(report)
    stages = stage_picture(report.cycles, report.table.tree, f"Mean own time; {_footing(report)}.")
    overload = overload_warning(report.run.end, conclusion.total)
    text = conclusion_text(conclusion, program.loop)
    gains = tuple(Paragraph(each) for each in (text.total, text.warning, text.keys, text.next_step) if each)
    comparison = () if conclusion.total is None else (start_and_end(conclusion, program.loop),)
    keys = keys_section(table, program.loop)
    page = (
        Section("", (Headline(headline), *overload, stages, cycle_tiles(report.cycles, program.loop))),
        replace(keys, blocks=(*gains, *keys.blocks, *comparison)),
        _top_lines(report),
        *notes_sections((*unread_cycles_notes(report.run.cycles_recorded), *notes, *main_cause(slow))),
    )
    details = (
        Section("Keys and experiments", (*other_results(report.results, program.loop, table), *_experiments(report))),
        _whole_run(report),
        _stages(report),
        _slowest(report),
        slow_causes_section(slow, program.hangs),
        _tries(report),
        _code(report),
        _measured_under(report),
    )
    return Document(
        title=f"Where the time of {program.loop.name} goes",
        subtitle=f"session {report.session}, report made {report.made} {ZONE}",
        sections=(*page, *(replace(section, is_folded=True) for section in details)),
    )


def document_without_cycles(session: str, program: ProgramStatus) -> Document:
    """Return the report on a program that hung before it completed a cycle."""
    items = (*hang_summary(program.hangs), f"Command: {program.command}")
    return Document(
        title=f"Where the time of {program.loop.name} goes",
        subtitle=f"session {session}",
        sections=(Section("", (Headline("The program completed no timed cycle."), Items(items))),),
    )


def _footing(report: ProgramReport) -> str:
    count, loop = len(report.cycles), report.run.program.loop
    setting = f" with {loop.in_words(report.toggles)}" if loop.switches else ""
    return "; ".join((f"{count:,} timed cycle{'s' * (count != 1)}{setting}", *report.run.end.captions))


def _findings(report: ProgramReport) -> tuple[str, list[str]]:
    """Return the report's headline, and the notes that qualify it."""
    top = report.ranking[0]
    names = short_names(report.table.tree)
    headline = f"{names[top.name]} takes {top.exclusive_share:.0%} of the total time."
    if top.name == UNTIMED:
        headline = f"No stage covers {top.exclusive_share:.0%} of the total time; name more stages with `--span`."
    items = list(report.run.program.warnings)
    if busiest := report.run.program.busiest_outside:
        name = names.get(busiest[0], busiest[0])
        items.insert(0, f"That covers only the cycles. Outside them, {name} takes {busiest[1]:.0%} of the run.")
    items += [f"{slowdown_sentence(each)}." for each in report.run.program.slowdowns]
    items += unclear_growth_notes(report.run.program)
    if report.run.program.untimed_note:
        items.append(report.run.program.untimed_note)
    if report.heavy is not None:
        items.append(f"One cycle in {report.heavy.period:,} is heavy; those take {report.heavy.share:.0%} of the time.")
    overload = overload_of(report.run.end)
    best = max(report.ranking, key=lambda stage: report.gains[stage.name].share)
    if best.name != UNTIMED and (overload is None or not overload.is_prevailing):
        name = "the largest stage" if best is top else short_names(report.table.tree)[best.name]
        items.append(f"Halving {name} would make the loop {report.gains[best.name].halved.in_words()} as fast.")
    items += [
        f"Tried {each.new}: {each.error or f'{each.speed_words()}; {each.equality_words()}'}."
        for each in report.run.program.tries
    ]
    hangs = final_hangs(report.run.program.hangs)
    if unfinished := [each for each in hangs if each.state is HangState.UNFINISHED]:
        longest = max(unfinished, key=lambda each: each.ms)
        hangs.remove(longest)
        items.insert(0, f"The other figures cover only the completed cycles: {headline}")
        headline = hang_sentence(longest)
    return headline, items + hang_notes(hangs, report.run.end.traced)


def _top_lines(report: ProgramReport) -> Section:
    """Return the lines on which samples found the most time."""
    tree = report.table.tree
    names = short_names(tree)
    shares = {stage.name: stage.exclusive_share for stage in report.ranking}
    found = [
        HotFunction(
            name=f"{each.call} in {names[each.stage]}" if each.call else names[each.stage],
            place=f"{PurePath(tree[each.stage].file).name}:{each.line}",
            share=each.share * shares[each.stage],
        )
        for each in report.run.program.lines
        if each.line and each.stage in shares and each.stage in tree
    ]
    found.sort(key=lambda each: -each.share)
    return functions_section(found, "Share of the cycle that samples put on each line, with what it calls.")


def _whole_run(report: ProgramReport) -> Section:
    parts = report.run.program.run
    total_ms = sum(part.ms for part in parts)
    rows = tuple(
        (part.name, f"{part.ms / total_ms:.1%}", "about " * part.is_sampled + duration(part.ms), part.remark)
        for part in parts
    )
    caption = f"All {duration(total_ms)}; samples divide the time between cycles. Other sections cover only the cycles."
    return Section("The whole run", (ReportTable(("part", "share", "time", "remark"), rows, caption),) if rows else ())


def _stages(report: ProgramReport) -> Section:
    names = short_names(report.table.tree)
    ran = {row.name: row.cycles_run for row in report.table.rows}
    rows = tuple(
        (
            names[stage.name],
            f"{stage.exclusive_share:.1%}",
            f"{100 * stage.low:.1f}–{stage.high:.1%}" if report.has_intervals else "",
            duration(stage.exclusive_ms),
            duration(stage.inclusive_ms),
            str(report.gains[stage.name].halved),
        )
        for stage in report.ranking
        if ran[stage.name]
    )
    note = (
        "Own times exclude nested stages, and add up to the cycle; running times include them. ÷2 is the loop's "
        "speed-up if the stage's own time were halved, from a replay of the cycles; ≤ marks an upper bound."
    )
    if not report.has_intervals:
        note += f" Confidence intervals need {CYCLES_MIN} cycles."
    return Section(
        "Stages by share of total time",
        (
            ReportTable(
                ("stage", "share", "scatter", "own", "running", "÷2"), rows, f"Mean per cycle; {_footing(report)}."
            ),
            Paragraph(note),
        ),
    )


def _slowest(report: ProgramReport) -> Section:
    names = short_names(report.table.tree)
    items = []
    explained = {each.cycle: sentence(each) for each in report.run.end.traced or () if each.verdict is not None}
    for record in report.slowest:
        shares = [(name, own_ms / record.wall_ms) for name, own_ms in cycle_parts(record)[:PARTS_SHOWN]]
        parts = ", ".join(f"{names[name]} {share:.0%}" for name, share in shares if share >= PART_SHARE_MIN)
        opening = explained.get(record.cycle, f"Cycle {record.cycle:,} took {duration(record.wall_ms)}.")
        items.append(f"{opening} By stage, including pauses and waits: {parts or 'none stands out'}.")
    return Section("Slowest cycles", (history_picture(report.run.end.cycles), Items(tuple(items))))


def _tries(report: ProgramReport) -> Section:
    blocks: list[Block] = []
    for each in report.run.program.tries:
        blocks += [Paragraph(f"{each.old} against {each.new}:"), Items(tuple(try_lines(each, report.table.tree)))]
    return Section("Tries", (*blocks, Paragraph(NOT_A_SANDBOX)) if blocks else ())


def _experiments(report: ProgramReport) -> tuple[Block, ...]:
    items = [_experiment(each) for each in report.experiments]
    if report.experiments_damaged:
        items.append(f"{report.experiments_damaged} damaged lines of experiments.jsonl were skipped.")
    return (Items(tuple(items)),) if items else ()


def _experiment(state: ExperimentState) -> str:
    found = []
    if (result := state.result) is not None:
        is_pair = len(result.cell_ms) == 2
        found = [
            effect_text(each) if is_pair else f"{each.contrast.name} {effect_text(each)}"
            for each in result.main_effects
        ]
        if is_pair:
            found.append(f"mean cycle {' → '.join(map(duration, result.cell_ms))}")
        if result.processor is not None:
            found.append(", ".join(processor_words(result.processor)))
        found.append(f"{result.cycles:,} cycles")
    if state.failure:
        found.append(f"ended early: {state.failure}")
    return f"{state.label}: {'; '.join((*found, *state.captions))}."


def _code(report: ProgramReport) -> Section:
    tree = report.table.tree
    spans = (tree[name] for name in (*(stage.name for stage in report.ranking), tree.root) if name in tree)
    hottest = {
        each.stage: f"; samples put {each.share:.0%} of its own time on line {each.line}"
        + f", in {each.call}" * bool(each.call)
        for each in reversed(report.run.program.lines)
        if each.line
    }
    items = tuple(
        f"{span.name} is at {span.file}:{span.line}{hottest.get(span.name, '')}" for span in spans if span.file
    )
    return Section("Where the code is", (Items(items),) if items else ())


def _measured_under(report: ProgramReport) -> Section:
    run, machine = report.run, report.machine
    program = run.program
    items = [
        f"Command: {program.command}",
        f"The program {program.outcome}."
        if program.state is ProgramState.ENDED
        else "The recording ends before the program did.",
        f"Cycle: {report.table.tree.root}",
        *program.choice_notes,
        f"Of {run.end.cycles_total:,} cycles, {run.cycles_recorded:,} are recorded, and the last "
        f"{len(run.end.cycles):,} of those were read. The shares are based on {_footing(report)}.",
    ]
    if report.cycles[0].cycle >= program.counted_from_cycle > run.end.cycles[0].cycle:
        items.append(f"Cycles before {program.counted_from_cycle:,} are left out: not all stages were timed yet.")
    if machine:
        items.append(f"Machine: {', '.join(str(machine.get(name)) for name in ('processor', 'system'))}")
    items.append("Scatter comes from resampling these cycles in blocks; another run can differ by much more.")
    return Section("How it was measured", (Items(tuple(items)),))
