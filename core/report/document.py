"""The sections of a swarm's report, in their order: one page, and then the folded details."""

from __future__ import annotations

from dataclasses import replace

from core.accounting.bot_results import BotResults
from core.accounting.profit import EquityCurve
from core.analysis.captions import CaptionKind, is_injected
from core.analysis.statistics import in_condition
from core.client.fits import fit_summary
from core.client.hangs.description import hang_summary
from core.formats import ZONE, TimeForm, format_amount, format_time
from core.model.node_status import strategy_faults, strategy_warnings
from core.model.toggles import listed
from core.model.trade_changes import INCOMPLETE, ChangeCount
from core.report.details.cycle import cycle_sections, measured_under
from core.report.details.demonstration import demonstration_sections
from core.report.details.keys import key_details
from core.report.layout import Block, Document, Figure, Paragraph, ReportTable, Section
from core.report.page.bottleneck import opening_section
from core.report.page.keys import keys_section, table_to_draw
from core.report.page.notes import notes_sections
from core.report.report import Report, earned_figures
from core.report.slow_causes import SlowCauses, main_cause, slow_causes_section
from core.runtime.plain_text import plain


def document_of(report: Report, slow: SlowCauses | None = None, functions: Section | None = None) -> Document:
    """Lay out a report. `functions` is the section on a profile, if one was taken."""
    evidence = report.evidence
    loop = evidence.end.loop
    table = table_to_draw(evidence.results, evidence.condition)
    page = (
        opening_section(evidence.cycles, table, loop, around=evidence.requested_toggles),
        keys_section(table, loop),
        *(() if functions is None else (functions,)),
        *notes_sections((*_notes(report), *main_cause(slow))),
    )
    details = (
        key_details(report, table),
        *cycle_sections(report),
        slow_causes_section(slow, evidence.end.hangs),
        *((_earned(report.earned, report.bot),) if report.earned is not None else ()),
        changes_section(evidence.changes, is_complete=evidence.are_changes_complete),
        *(() if evidence.settings.strategy else demonstration_sections(report)),
        measured_under(report),
    )
    return Document(
        title="Where the cycle's time goes",
        subtitle=f"session {evidence.session}, report made {report.made} {ZONE}",
        sections=(*page, *(replace(section, is_folded=True) for section in details)),
    )


def _notes(report: Report) -> list[str]:
    """Return what a reader of the page alone must not miss."""
    evidence = report.evidence
    nodes = evidence.end.nodes
    notes = hang_summary(evidence.end.hangs)
    notes += [f"Your strategy: {plain(text)}" for text in (*strategy_faults(nodes), *strategy_warnings(nodes))]
    notes += [f"Your strategy at the end: {text}" for text in fit_summary(evidence.end, with_unreachable=True)]
    captions = evidence.caption_history.told(in_condition(evidence.end.cycles, evidence.condition))
    if artificial := [each for each in captions if is_injected(each) or CaptionKind.of(each) is CaptionKind.LINK]:
        notes.append(f"Measured with {listed(artificial)}.")
    return notes


def _round_trips(bot: BotResults, account: float) -> ReportTable:
    statistics = bot.statistics
    rows = [("annual return", statistics.annual_return_text), *statistics.trip_rows(account)]
    caption = "A round trip is one position from entry to exit, after fees. `tradetui pnl` lists them."
    if bot.sessions > 1:
        rows.insert(0, ("profit", format_amount(bot.profit, account, signed=True)))
        rows.insert(1, ("largest drawdown", f"{statistics.curve.max_drawdown:.2%}"))
        since = format_time(bot.began_ns, TimeForm.DATE)
        caption = f"Over all {bot.sessions:,} sessions of this bot, since {since}. {caption}"
    if not bot.is_complete:
        caption += " The records of some earlier sessions are lost."
    return ReportTable(("", ""), tuple(rows), caption)


def _earned(earned: EquityCurve, bot: BotResults | None) -> Section:
    found = earned_figures(earned)
    account = float(earned.equity[0])
    rows = (
        ("final equity", format_amount(found["final_equity"], account)),
        ("profit", f"{format_amount(found['profit'], account)} ({found['return']:+.2%})"),
        ("Sharpe ratio, annualised", earned.sharpe_ratio_told),
        ("largest drawdown", f"{found['drawdown_max']:.2%}"),
        ("exposure, mean / maximum", f"{found['exposure_mean']:.1%} / {found['exposure_max']:.1%} of equity"),
        ("steps with a position", f"{found['time_in_market']:.1%}"),
        ("turnover / fees", f"{format_amount(found['turnover'], account)} / {format_amount(found['fees'], account)}"),
    )
    text = (
        f"Over {found['steps'] - 1:,.0f} market steps of {earned.market}, at closing prices, after fees and slippage."
        f" Open positions are valued at the close of step {earned.steps[-1] - 1:,}, the last that was traded. To"
        " compare with another strategy or setting, run `tradetui compare A B --by profit`."
    )
    return Section(
        "What it earned",
        (
            Paragraph(text),
            Figure(
                "earned",
                "Equity in the quote currency, drawdown from its peak, and the value of all positions.",
            ),
            ReportTable(
                ("", ""),
                rows,
                "Sharpe ratio: mean return per step divided by its standard deviation, with no risk-free rate. Shown"
                " only for a month of data or more.",
            ),
            *([] if bot is None else [_round_trips(bot, account)]),
        ),
    )


def changes_section(changes: tuple[ChangeCount, ...], *, is_complete: bool = True) -> Section:
    """Lay out what was cut, vetoed, denied or left unfilled, with the setting that controls each reason."""
    blocks: list[Block] = []
    if changes:
        rows = tuple(
            (plain(each.word), plain(each.reason), each.meaning, each.setting, f"{each.count:,}") for each in changes
        )
        columns = ("change", "reason", "meaning", "controlled by", "count")
        caption = "Each instrument counts once per market step and reason."
        blocks.append(ReportTable(columns, rows, caption, text_columns=4, wrapped=(2, 3)))
    if not is_complete:
        blocks.append(Paragraph(f"{INCOMPLETE.capitalize()}."))
    return Section("Changed trades", tuple(blocks) or (Paragraph("No trade was cut, vetoed, denied or unfilled."),))
