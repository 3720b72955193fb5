"""The content of a report, section by section."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from core.accounting.bot_results import BotResults
from core.accounting.profit import EquityCurve
from core.analysis.promptness import Fills
from core.analysis.results.table import Results
from core.analysis.stages import STAGES
from core.client.fits import fit_summary
from core.client.hangs.description import hang_summary
from core.formats import ZONE, TimeForm, format_amount, format_time
from core.model.node_status import strategy_faults, strategy_warnings
from core.model.records import CycleRecord
from core.model.spans import NAMES, ROOT
from core.model.toggles import listed
from core.model.trade_changes import INCOMPLETE, ChangeCount
from core.report.in_short import ALL_NOT_MEASURED, experiments, headline
from core.report.layout import Block, Document, Figure, Headline, Items, Paragraph, ReportTable, Section
from core.report.optimisations import Optimisation, gain_words
from core.report.profile import summary_of_all
from core.report.promptness import promptness_text
from core.report.report import Report, earned_figures, under_what
from core.report.results.document import results_sections
from core.report.results.row_text import TITLE
from core.runtime.endpoints import peer_name
from core.runtime.plain_text import duration, plain
from core.tracing.coordination import PARTS

NOT_MEASURED = "not measured"
_SETTING_COLUMNS = ("cycles", "mean ms", "p50 ms", "p99 ms", "mean to the fill", "expired / waiting")
_STEP_WORDS = {span: stage.name for span, stage in STAGES.items()} | {"untimed": "untimed work"}


def document_of(report: Report) -> Document:
    return Document(
        title="Where the cycle's time goes",
        subtitle=f"session {report.evidence.session}, report made {report.made} {ZONE}",
        sections=(
            _in_short(report),
            *results_sections(report.evidence.results, report.evidence.end.loop),
            _trace(report),
            _summary(report),
            _ranking(report),
            _quic(report),
            _dtw(report),
            _projections(report),
            _recommended(report),
            _return_on_work(report),
            *((_earned(report.earned, report.bot),) if report.earned is not None else ()),
            changes_section(report.evidence.changes, is_complete=report.evidence.are_changes_complete),
            _measured_under(report),
            _reference(report),
        ),
    )


def _in_short(report: Report) -> Section:
    s, steps = report.profile.summary, sorted(report.profile.steps, key=lambda step: -step.share)
    largest = listed([f"{_STEP_WORDS.get(step.name, step.name)} ({step.share:.0%})" for step in steps[:3]])
    blocks: list[Block] = [
        Headline(f"The mean cycle takes {s.cycle_ms_mean:.2f} ms. The largest parts are {largest}."),
        Paragraph(
            f"That allows {s.cycles_per_s:.1f} cycles per second. The median is {s.cycle_ms_p50:.2f} ms, and 99 % of"
            f" cycles take less than {s.cycle_ms_p99:.2f} ms. {promptness_text(report.evidence, report.profile)}"
            f" Measured over {_footing(report)}."
        ),
    ]
    gain, said = headline(report.evidence), experiments(report.evidence)
    if gain != ALL_NOT_MEASURED:
        blocks.append(Headline(gain))
    elif said:
        blocks.append(Headline(said[-1]))
        said = said[:-1]
    nodes = report.evidence.end.nodes
    said += tuple(f"Your strategy: {plain(text)}" for text in (*strategy_faults(nodes), *strategy_warnings(nodes)))
    fits = fit_summary(report.evidence.end, with_unreachable=True)
    said += tuple(f"Your strategy at the end: {text}" for text in fits)
    said += tuple(hang_summary(report.evidence.end.hangs))
    return Section("In short", (*blocks, *((Items(said),) if said else ())))


def _footing(report: Report) -> str:
    evidence = report.evidence
    told = evidence.caption_history.told(evidence.cycles)
    captions = f"; {', '.join(told)}" if told else ""
    return f"{len(evidence.cycles):,} cycles with {evidence.in_words(evidence.toggles)}{captions}"


def _summary(report: Report) -> Section:
    s = summary_of_all(report.evidence)
    which = "all" if s.cycles == report.evidence.cycles_recorded else "the last"
    orders = (
        f"In {which} {s.cycles:,} recorded cycles, across all toggle settings, the nodes decided {s.decisions:,}"
        f" proposals and vetoed or denied {s.denied:,} of them. {s.orders_sent:,} orders were sent,"
        f" {s.orders_filled:,} filled, {s.orders_rejected:,} rejected, unfilled or expired."
    )
    if s.orders_denied:
        orders += f" The gateway did not send {s.orders_denied:,} more."
    ran = report.evidence.by_toggles
    settings = tuple((report.evidence.in_words(toggles), *_setting_cells(cycles)) for toggles, cycles in ran.items())
    blocks: list[Block] = [
        Paragraph(orders),
        Figure("cycles", f"Each cycle's wall time, and how it is distributed. {_footing(report)}."),
    ]
    if len(settings) > 1:
        caption = (
            "These toggle settings ran one after another, so the times are not directly comparable. Run an "
            "experiment to compare them."
        )
        blocks.append(ReportTable(("toggles", *_SETTING_COLUMNS), settings, caption, wrapped=(0,)))
    return Section("Summary", (*blocks, *_other_conditions(report)))


def _other_conditions(report: Report) -> list[Block]:
    """Return a table of the cycles that ran under other injected conditions than the report's, if there are any."""
    evidence = report.evidence
    rows = []
    for (condition, toggles), cycles in evidence.by_other_condition.items():
        rows.append((f"{condition}: {evidence.in_words(toggles)}", *_setting_cells(cycles)))
    if not rows:
        return []
    caption = f"This report's times are those under the condition “{evidence.condition}”. It leaves out these cycles."
    return [ReportTable(("condition and toggles", *_SETTING_COLUMNS), tuple(rows), caption, wrapped=(0,))]


def _setting_cells(cycles: Sequence[CycleRecord]) -> tuple[str, ...]:
    wall_ms = np.array([record.wall_ms for record in cycles])
    times_ms = (wall_ms.mean(), *np.quantile(wall_ms, (0.5, 0.99)))
    fills = Fills.of(cycles)
    lost = "" if fills.summary is None else f"{fills.summary.expired:,} / {fills.summary.waiting:,}"
    return (f"{len(cycles):,}", *(f"{each:.2f}" for each in times_ms), fills.text(duration), lost)


def _never_zero(value: float, digits: int) -> str:
    """Format `value` with `digits` decimals. A positive value that would round to 0 becomes, for example, `<0.1`."""
    if value > 0.0 and not round(value, digits):
        return f"<{10**-digits:.{digits}f}"
    return f"{value:,.{digits}f}"


def _measured_under(report: Report) -> Section:
    s, under = report.profile.summary, under_what(report.evidence)
    under["cycle"] = (
        f"median {s.cycle_ms_p50:.2f} ms ({s.cycle_ms_p50_low:.2f}–{s.cycle_ms_p50_high:.2f}), mean"
        f" {s.cycle_ms_mean:.2f} ms, p95 {s.cycle_ms_p95:.2f} ms"
    )
    table = ReportTable(("measured under", ""), tuple(under.items()), text_columns=2, wrapped=(1,))
    return Section("How it was measured", (table,))


def _ranking(report: Report) -> Section:
    rows = tuple(
        (
            str(row.rank),
            row.name,
            _never_zero(row.calls_per_cycle, 1),
            _never_zero(row.exclusive_ms, 3),
            f"{row.exclusive_share:.1%}",
            f"{row.low:.1%}–{row.high:.1%}",
            _never_zero(row.inclusive_ms, 3),
            f"{row.inclusive_share:.1%}",
            f"{row.flat_share:.1%}",
            "rare" if row.inclusive_ms and not row.p99_ms else _never_zero(row.p99_ms, 2),
            f"{row.background_ms:.3f}" if row.background_ms else "",
            str(row.verdict) if row.name != ROOT else "",
        )
        for row in report.profile.ranking
    )
    columns = (
        "#", "operation", "calls", "exclusive ms", "share", "scatter", "inclusive ms", "of wall", "flat sum",
        "p99 ms", "background ms", "verdict",
    )  # fmt: skip
    note = (
        "Exclusive span times plus the time outside any span ('untimed') add up to wall time; use them to decide "
        "what to optimise. Inclusive time counts a span with everything nested in it or running concurrently. The "
        "flat-sum share divides by the sum of all nested timers, for comparison with profiles that count that way. "
        "Verdicts use the exclusive share of wall time: CRITICAL from 10 %, HIGH from 5 %, MEDIUM from 3 %, "
        "ACCEPTABLE from 1 %, otherwise NEGLIGIBLE. Background time is spent after the cycle ended."
    )
    caption = f"Per cycle; {_footing(report)}."
    return Section(
        f"Ranking of all {len(NAMES) - len(report.profile.table.idle)} operations",
        (
            Figure("ranking", f"Exclusive share of wall time with its scatter. {_footing(report)}."),
            ReportTable(columns, rows, caption, text_columns=2, wrapped=(11,)),
            Paragraph(note),
        ),
    )


def _trace(report: Report) -> Section:
    rows = []
    at = 0.0
    for number, step in enumerate(report.profile.steps, 1):
        name = step.name if step.name == "untimed" else f"{number} {step.name}"
        rows.append((name, f"{at:.2f}", f"{step.ms:.3f}", f"{step.low_ms:.3f}–{step.high_ms:.3f}", f"{step.share:.1%}"))
        at += step.ms
    rows.append(("the mean cycle", "", f"{at:.3f}", "", "100.0%"))
    return Section(
        "The cycle in eight steps",
        (
            Figure("trace", f"The mean cycle from left to right. {_footing(report)}."),
            ReportTable(("step", "from ms", "ms", "scatter", "share"), tuple(rows), f"Mean; {_footing(report)}."),
        ),
    )


def _quic(report: Report) -> Section:
    q = report.profile.quic
    names = {peer: peer_name(peer) for peer in q.link_round_trip_ms}
    links = ", ".join(f"to {names[peer]} {ms:.2f} ms" for peer, ms in sorted(q.link_round_trip_ms.items()))
    rows = (
        ("share of wall time, coordination including nested spans", f"{q.share:.1%}"),
        ("rounds per cycle", f"{q.rounds:.2f}"),
        ("decisions per round", f"{q.decisions_per_round:.2f}"),
        ("rounds per decision", f"{1 / q.decisions_per_round:.3f}" if q.decisions_per_round else "-"),
        ("round time, p50 / p99", f"{q.round_ms_p50:.2f} / {q.round_ms_p99:.2f} ms"),
        ("link round trips, last seen by the leader", links or "not known"),
        ("leader's messages / datagrams per cycle", f"{q.messages:.1f} / {q.datagrams:.1f}"),
        ("bytes per cycle / per decision", f"{q.bytes_on_wire:,.0f} / {q.bytes_per_decision:,.0f}"),
        ("serialization per cycle", f"{q.serialization_ms:.3f} ms in {q.serializations:.1f} calls"),
        ("sending per cycle", f"{q.send_ms:.3f} ms"),
        ("waiting for votes", f"{q.consensus_ms:.3f} ms"),
        ("waiting for opinions", f"{q.opinions_ms:.3f} ms"),
    )
    caption = f"Exclusive time unless stated otherwise; {_footing(report)}."
    return Section("QUIC", (ReportTable(("per cycle", ""), rows, caption, wrapped=(1,)), *_coordination(report)))


def _coordination(report: Report) -> tuple[Block, ...]:
    sample = report.evidence.coordination
    if sample is None or not (whole_ms := sum(sample.totals_ms)):
        return (Paragraph("Coordination is not split into transport, work and waiting: no cycle was sampled."),)
    rows = tuple(
        (part, f"{total_ms / sample.cycles:.3f}", f"{total_ms / whole_ms:.1%}")
        for part, total_ms in zip(PARTS, sample.totals_ms, strict=False)
    )
    caption = (
        f"Where the time of quic_coordination goes, in {sample.cycles:,} sampled cycles. Transport is encoding, "
        "encrypting, sending and receiving on any node. Work is judging, voting and applying. While waiting, "
        "packets are in flight or nodes wait for the disk or a CPU core."
    )
    return (ReportTable(("coordination", "ms per cycle", "share"), rows, caption),)


def _dtw(report: Report) -> Section:
    kernels = report.profile.kernels
    rows = tuple(
        (k.kernel, f"{k.cycles:,}", f"{k.pairs_per_cycle:,.0f}", f"{k.ns_per_pair:,.0f}", f"{k.ms_per_cycle:.3f}")
        for k in kernels
    )
    blocks: list[Block] = [
        ReportTable(
            ("kernel", "cycles", "pairs per cycle", "ns per pair", "ms per cycle"),
            rows,
            "Medians over the cycles that ran each kernel, whatever the other toggles were.",
        )
    ]
    if not kernels:
        blocks = [Paragraph("No pattern matching ran: only the built-in agents use it.")]
    elif len(kernels) == 1:
        blocks.append(
            Paragraph(
                f"Only {kernels[0].kernel} ran here, so there is nothing to compare. `tradetui experiment d --attach`"
                " compares the kernels with each other, and `tradetui bench kernels` with other libraries."
            )
        )
    else:
        slow, fast = max(kernels, key=lambda k: k.ns_per_pair), min(kernels, key=lambda k: k.ns_per_pair)
        blocks.append(
            Paragraph(
                f"Per pair, {fast.kernel} is {slow.ns_per_pair / fast.ns_per_pair:.1f} times as fast as {slow.kernel}"
                " (not interleaved unless an experiment switched them)."
            )
        )
    return Section("DTW before and after", tuple(blocks))


def _ratio(value: float | None) -> str:
    return "no limit" if value is None else f"{value:.2f} ×"


def _projections(report: Report) -> Section:
    rows = tuple(_projection_row(each, report.evidence.results) for each in report.optimisations)
    reasons = tuple(f"{each.name}: {each.why_different}." for each in report.optimisations if each.why_different)
    missing = [each.key for each in report.optimisations if each.measured is None]
    columns = (
        "toggles", "change", "acts on", "at most", "measured (95 % interval)", "ms before → after", "cycles", "differ",
        "captions",
    )  # fmt: skip
    blocks: list[Block] = [
        Figure("projections", f"Amdahl's limit and the measured ratio with its 95 % interval. {_footing(report)}."),
        ReportTable(
            columns,
            rows,
            "'At most' is the speed-up of the cycle by Amdahl's law, applied to exclusive time. 'Measured'"
            " comes from an interleaved experiment that started from this profile's settings, under the captions"
            " shown.",
            text_columns=2,
            wrapped=(8,),
        ),
    ]
    if reasons:
        blocks.append(
            Paragraph("Where projection and measurement differ by over 20 %, these spans explain it (exclusive time):")
        )
        blocks.append(Items(reasons))
    if missing:
        keys = " ".join(key if len(key) == 1 else "9" for key in missing)
        blocks.append(
            Paragraph(
                f"Not measured from these settings: run `tradetui experiment {keys} --attach` while the swarm is"
                " running."
            )
        )
    if not rows:
        blocks = [
            Paragraph("Every toggle is on in this profile: profile the baseline to see what each toggle could gain.")
        ]
    if headline(report.evidence) == ALL_NOT_MEASURED:
        blocks.append(Paragraph(ALL_NOT_MEASURED))
    if report.experiments:
        blocks.append(_experiments(report))
    return Section("Projected and measured", tuple(blocks))


def _experiments(report: Report) -> ReportTable:
    rows = tuple(
        (
            each.change,
            each.began_with,
            gain_words(each) + each.fill_clause + (f"; ended early: {each.failure}" if each.failure else ""),
            f"{each.cycles:,}",
            ", ".join(each.captions) or "none",
            each.fills,
        )
        for each in report.experiments
    )
    return ReportTable(
        ("changed", "from", "gain (95 % interval)", "cycles", "captions", "time to the fill"),
        rows,
        "Every experiment of this session, oldest first, in the direction in which it ran.",
        text_columns=2,
        wrapped=(0, 1, 2, 4, 5),
    )


def _projection_row(each: Optimisation, results: Results) -> tuple[str, ...]:
    m = each.measured
    missing = f"see “{TITLE}”" if results.conditions_tried(each.key) else NOT_MEASURED
    differ = f"{(each.projected / m.ratio - 1):+.0%}" if m is not None and each.projected is not None else ""
    return (
        each.key if len(each.key) == 1 else "all",
        f"{each.name} {each.change}" if len(each.key) == 1 else f"{each.change} together",
        f"{each.share:.1%}",
        _ratio(each.projected),
        gain_words(m) if m else missing,
        f"{m.first_ms:.2f} → {m.second_ms:.2f}" if m else "",
        f"{m.cycles:,}" if m else "",
        differ,
        (", ".join(m.captions) or "none") if m else "",
    )


def _return_on_work(report: Report) -> Section:
    ranked = sorted(report.optimisations, key=_by_saved_a_day)
    mean = report.profile.summary.cycle_ms_mean
    rows = tuple(
        (
            each.name,
            f"{each.days:g}" if each.days else "no estimate",
            each.risk or "-",
            f"{each.saved_ms:.2f}",
            f"{1e3 / mean:.1f} → {1e3 / (mean - each.saved_ms):.1f}"
            if each.saved_ms < mean
            else f"{1e3 / mean:.1f} → ?",
            each.saved_from,
            f"{each.saved_ms_per_day:.2f}" if each.saved_ms_per_day is not None else "",
            _roi(each),
        )
        for each in ranked
    )
    if not rows:
        measured = " See 'Projected and measured' for the measured gain of each." if report.experiments else ""
        return Section("Return on work", (Paragraph(f"Every toggle is on in this profile.{measured}"),))
    caption = (
        "Days and risk are estimates for a similar system; set your own days with --days. The benefit is the time"
        " saved in a mean cycle. Rows are ranked by time saved per day of work. ROI is share in % × speed-up of that"
        " share ÷ days. It ignores Amdahl's law, so a small part made much faster scores high but saves little."
    )
    columns = ("optimisation", "days", "risk", "ms saved", "cycles/s", "from", "ms saved per day", "ROI")
    return Section("Return on work: cost and benefit", (ReportTable(columns, rows, caption, wrapped=(5,)),))


def _by_saved_a_day(each: Optimisation) -> tuple[bool, float]:
    """Return a sort key: most time saved per day of work first, and rows without a work estimate last."""
    return each.saved_ms_per_day is None, -(each.saved_ms_per_day or 0.0)


def _roi(each: Optimisation) -> str:
    if each.roi is not None:
        return f"{each.roi:,.1f}"
    if not each.days or not each.share:
        return ""
    return "no limit" if each.measured is None else "gains more than its share"


def _recommended(report: Report) -> Section:
    rows = tuple((each.text, each.rule, each.evidence) for each in report.recommendations)
    columns = ("recommendation", "rule", "figures")
    return Section(
        "Recommendations",
        (ReportTable(columns, rows, text_columns=3, wrapped=(0, 1, 2)), Paragraph(f"GPU. {report.gpu.text}")),
    )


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


def _reference(report: Report) -> Section:
    rows = tuple(
        (
            row.name,
            f"{row.reference_ms:.3f}",
            f"{row.ms:.3f}",
            f"{row.reference_inclusive_share:.1%}",
            f"{row.inclusive_share:.1%}",
            f"{row.reference_exclusive_share:.1%}",
            f"{row.exclusive_share:.1%}",
            str(row.reference_verdict) if row.name != ROOT else "",
            str(row.verdict) if row.name != ROOT else "",
        )
        for row in report.compared
    )
    columns = (
        "operation", "ref. ms per cycle", "ms per cycle", "ref. incl. share", "incl. share", "ref. excl. share",
        "excl. share", "ref. verdict", "verdict",
    )  # fmt: skip
    return Section(
        "Comparison with the reference profile",
        (
            Paragraph(
                "The reference profile was measured on the trading system that tradetui was modelled on, over 100"
                " cycles of the same operations: it shows where the time went there."
            ),
            ReportTable(
                columns,
                rows,
                "Columns marked 'ref.' show the reference profile, with time counted the same way.",
                wrapped=(7, 8),
            ),
            Paragraph("Caveats about the reference profile's own figures:"),
            Items(report.flaws),
        ),
    )
