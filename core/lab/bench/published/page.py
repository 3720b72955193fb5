"""The sections of the benchmark page: each row of `tradetui bench all` with a title in words and a verdict."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from math import inf

from core.lab.bench.published.plan import BACKTEST_BARS, RATE_UNIT, TIME_UNIT, VENUE_LATENCY_MS
from core.lab.bench.rows import Row
from core.model.toggles import BASELINE, FIELD_OF_KEY, differences, pressed
from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.interleaved import HALF_WIDTH_MAX
from core.observe.analysis.ratios import change_text, ratio_text


@dataclass(frozen=True, slots=True)
class Section:
    """One table of the benchmark page.

    `titles` maps a regular expression for row names to a title. The matched groups fill the title's `{}` fields.
    """

    heading: str
    text: str
    titles: dict[str, str]

    def title_of(self, name: str) -> str | None:
        """Return the title of the row called `name`, or None if the row belongs to another section."""
        for pattern, title in self.titles.items():
            if match := re.fullmatch(pattern, name):
                return title.format(*(f"{int(group):,}" if group.isdecimal() else group for group in match.groups()))
        return None


def _toggle_titles() -> dict[str, str]:
    """Return titles such as `b: batching on` for the comparisons that start from all off."""
    return {rf"toggle\.{key}": f"`{key}`: {differences(pressed(BASELINE, key), BASELINE)[0]}" for key in FIELD_OF_KEY}


_STAGES = {
    "cycles_per_s": "whole cycle",
    "quic_ms_per_cycle": "consensus (QUIC)",
    "order_ms_per_cycle": "orders",
    "serialization_ms_per_cycle": "encoding",
    "dtw_ms_per_cycle": "patterns (DTW)",
}
_DELAYS = {"0ms": "no injected delay", r"([1-9]\d*)ms": "venue latency {} ms", r"link(\d+)ms": "link delay {} ms"}
_MODES = {"raft": "Raft", "auto": "auto mode", "bft": "Byzantine"}
_UNITS = {
    TIME_UNIT: "ms per cycle",
    "decisions/s": "decisions per second",
}
_BASELINES = {
    "serialization msgpack": "MessagePack maps",
    "consensus bft": "Byzantine",
    "zero rtt off": "0-RTT off",
    "async confirmation off": "asynchronous confirmation off",
    "dtw kernel batch": "SIMD batch",
}
_SWARMS = {
    r"instruments(\d+)": "{} instruments",
    r"pruned(\d+)": "{} instruments, pruned DTW search on both sides",
    r"link(\d+)ms": "link delay {} ms",
    "simultaneous": "both swarms at once",
    "alone": "one swarm at a time",
    "bft": "Byzantine",
    r"bft\.nodes(\d+)": "Byzantine, {} nodes",
    r"bft\.link(\d+)ms": "Byzantine, link delay {} ms",
}
_SWARM_FIGURES = {
    "cycles_per_s": "throughput",
    "cpu_ms": "CPU time of all processes",
    "cycles_per_cpu_s": "throughput per CPU time",
    "delays": "whole cycle",
    "fill_delays": "time to the fill",
    "fill_ms": "time to the fill",
    "orders": "orders",
    "fills": "orders with a fill",
    "leader_changes": "leader changes",
    "one_round": "steps that took one round",
    "bars": "measured bars",
}


def _mode_titles(prefix: str, market: str = "") -> dict[str, str]:
    """Return the titles of each consensus mode's rows whose names start with the pattern `prefix`."""
    return {
        rf"{prefix}\.{mode}{link}\.{figure}": f"{name}{market}: {title}{condition}"
        for mode, name in _MODES.items()
        for link, condition in (("", ""), (r"\.link(\d+)ms", ", link delay {} ms"))
        for figure, title in _SWARM_FIGURES.items()
    }


SECTIONS = (
    Section(
        "All optimisations together",
        "Each row compares all optimisations on with all off, for the whole cycle or for one of its stages. Both sides "
        "use the same kernel for pattern matching. Larger markets are resampled from the shipped data.",
        {
            **{
                rf"all\.{stage}\.{delay}": f"{title}, {condition}"
                for stage, title in _STAGES.items()
                for delay, condition in _DELAYS.items()
            },
            r"scale\.link\.(\d+)ms": "whole cycle, link delay {} ms",
            r"scale\.nodes\.(\d+)": "whole cycle, {} nodes",
            r"scale\.proposals\.(\d+)\.resampled": "whole cycle, {} instruments",
        },
    ),
    Section(
        "Each optimisation from all off",
        "Each row switches on one optimisation, with all others off. The injected venue latency is "
        f"{VENUE_LATENCY_MS:g} ms.",
        _toggle_titles(),
    ),
    Section(
        "Each optimisation with the others on",
        "Each row compares one optimisation on and off under "
        "[the condition that it is designed for](../internals/benchmarking.md#toggles-under-their-conditions), "
        "with all others on. `x` and `z` are measured on bare links, without trading.",
        {r"([a-z]): (.*)": "`{}`: {}", r"9: (.*)": "`9`, all on: {}"},
    ),
    Section(
        "Message delays and the time to the fill",
        "Each consensus mode runs with all other optimisations on, and is compared with optimistic execution (`o`) "
        "off. [Message delays](../internals/benchmarking.md#counting-message-delays) are the slope of a time "
        "between 20 ms and 60 ms of link delay. "
        "The time to the fill runs from the cycle's start to the trade at the venue. These swarms "
        "do not alternate: each runs once, alone, and the intervals cover only the variation between blocks of cycles.",
        _mode_titles("mode"),
    ),
    Section(
        "From a live bar to the fill",
        "A strategy trades four symbols at every one-second bar of a local exchange. The time to the fill runs from "
        "the bar's close to the trade in the exchange's journal. "
        "[Message delays](../internals/benchmarking.md#message-delays-on-a-live-market) are its slope between "
        "the two link delays. "
        "In the short form, the intervals cover only the variation within one pair of swarms.",
        _mode_titles("live"),
    ),
    Section(
        "Against another installation",
        "`python -m tests.bench against PATH` runs both installations with the same Python, on the same market "
        "steps, and with every vote synced to disk. "
        "[Benchmarking](../internals/benchmarking.md#against-another-installation) describes each case. "
        "Throughput counts all cycles and the time between them. A cold start has no compiled kernels in its cache.",
        {
            **{
                rf"against\.{swarm}\.{figure}": f"{title}, {condition}"
                for swarm, condition in _SWARMS.items()
                for figure, title in _SWARM_FIGURES.items()
            },
            **_mode_titles(r"against\.live", " on live bars"),
            r"against\.latency\.p(\d+)": "from a closed bar to the order, p{}",
            r"against\.latency\.bars": "bars with an order",
            r"against\.start\.monitor\.drawn_cycle": "the monitor, until it draws the first cycle",
            r"against\.start\.backtest\.result": "`tradetui backtest`, until it has printed its result",
            r"against\.start\.backtest\.command": "all of `tradetui backtest`",
            r"against\.start\.(\w+)\.first_cycle": "{} start, until the end of the first cycle",
            r"against\.start\.(\w+)\.command": "{} start, all of `tradetui run --cycles 1`",
        },
    ),
    Section(
        "From a closed bar to the order",
        "Each client is timed at a local exchange with 20 symbols, from the close of a "
        "one-second bar to the first order. All clients run "
        "[the same strategy](../internals/benchmarking.md#order-latency), in alternating blocks. "
        "The p99 of 100 bars or fewer is the slowest bar.",
        {r"latency\.p(\d+)": "p{}", r"latency\.bars": "bars with an order"},
    ),
    Section(
        "The probe",
        "`python -m tests.bench probe` runs a program in alternating processes: alone, under the probe of "
        "`tradetui profile`, and under other profilers. The cost of a span is CPU time and includes sending it; "
        "OpenTelemetry's exporter discards its spans. Cycles are measured in wall time. Against no probe, a "
        "loss is the probe's overhead.",
        {
            r"probe\.span\.function": "a timed function",
            r"probe\.span\.coroutine": "a timed coroutine",
            r"probe\.span\.mark": "a `with span` block",
            r"probe\.span\.idle_mark": "a `with span` block, without `tradetui profile`",
            r"probe\.cycle(?:\.otel|\.py-spy|\.pyinstrument)?": "a cycle of 10 ms with 20 spans",
            r"probe\.cycle\.added": "time added to that cycle",
            r"probe\.cycle\.searching": "that cycle during a search for stages",
            r"probe\.fast_cycle": "a cycle of 10 µs with 4 spans, timed in bursts",
            r"probe\.overhead\.(\d+)ms\.threads(\d+)": "time added to a cycle of {} ms, idle threads: {}",
            r"probe\.overhead\.(\d+)ms\.threads(\d+)\.paced": "time added to a paced cycle of {} ms, idle threads: {}",
        },
    ),
    Section(
        "Python calls",
        "The calls are counted in every process of a swarm with all optimisations on. Timers add "
        "more calls to a slow cycle, and counting slows it; the net count excludes them.",
        {
            r"calls\.instruments(\d+)\.all": "all processes, {} instruments",
            r"calls\.instruments(\d+)\.all\.net": "all processes, net of timers, {} instruments",
            r"calls\.instruments(\d+)\.([\w-]+)": "{1}, {0} instruments",
        },
    ),
    Section(
        "Backtests",
        f"A moving-average cross trades generated minute bars, {BACKTEST_BARS:,} in `tradetui bench all`. Both sides "
        "compute the averages in [the same way](../internals/benchmarking.md#backtests), and trade at the same bars. "
        "backtesting.py runs once per instrument.",
        {
            r"backtest\.cross\.instruments\.(\d+)": "`signals`, instruments: {}",
            r"backtest\.rebalanced\.instruments\.(\d+)": "`signals`, rebalanced at each bar, instruments: {}",
            r"backtest\.vectorised(?:\.vectorbt)?\.instruments\.(\d+)": "`all_signals`, instruments: {}",
        },
    ),
    Section(
        "Larger pattern libraries",
        "Each row compares two kernels for dynamic time warping (DTW): the pruned top-k kernel, and the SIMD batch "
        "kernel, which computes every distance. The pattern libraries are resampled from the shipped data.",
        {
            r"scale\.patterns\.(\d+)\.resampled": "whole cycle, {} patterns",
            r"scale\.library\.(\d+)\.resampled": "kernel alone, {} patterns",
        },
    ),
    Section(
        "Consensus",
        "Four nodes sync every vote to disk and decide one proposal at a time, without "
        "trading. The baseline is etcd or PySyncObj, where installed, with as many writes in flight as a proposal "
        "has decisions; etcd is called through its JSON gateway. A Byzantine decision takes two phases of signed "
        "votes, each with a sync to disk; Raft and etcd take one phase.",
        {
            **{rf"{mode}\.durable\.1": f"{title}, 1 decision per proposal" for mode, title in _MODES.items()},
            **{rf"{mode}\.durable\.(\d+)": f"{title}, {{}} decisions per proposal" for mode, title in _MODES.items()},
            r"raft\.consensus_time": "Raft, latency of one decision",
        },
    ),
)
_OTHER = Section("Other results", "These rows are shown by their names in the JSON file.", {"(.*)": "`{}`"})


def speed_up_text(row: Row) -> str:
    """Format the row's ratio in the monitor's words; "" if it has none."""
    if row.ratio is None:
        return ""
    if row.ratio_lo is None or row.ratio_hi is None:
        return f"{change_text(PairedRatio(row.ratio, 0.0, inf))} (no interval)"
    ratio = PairedRatio(row.ratio, row.ratio_lo, row.ratio_hi)
    return ratio_text(ratio, is_tight=ratio.half_width <= HALF_WIDTH_MAX)


class MixedRunsError(Exception):
    """A table would mix rows from different benchmark runs."""


def sections_of(rows: Sequence[Row], added: Mapping[str, str]) -> list[str]:
    """Return the Markdown of each section that has rows. Every row appears exactly once.

    The rows `NAME.low` and `NAME.high` appear as the interval of the row `NAME`.

    `added` maps the name of each separately measured row to the id of its benchmark run. Raises MixedRunsError.
    """
    by_name = {row.name: row for row in rows}
    ends = {row.name: _ends_of(row, by_name) for row in rows}
    folded = {end.name for pair in ends.values() for end in pair}
    rows = [row for row in rows if row.name not in folded]
    sections = []
    for section in (*SECTIONS, _OTHER):
        titled = [(title, row) for row in rows if (title := section.title_of(row.name)) is not None]
        rows = [row for row in rows if section.title_of(row.name) is None]
        runs = {added.get(row.name): row.name for _, row in titled}
        if len(runs) > 1:
            examples = " and ".join(f"`{name}` ({_run_name(run)})" for run, name in list(runs.items())[:2])
            raise MixedRunsError(f"the table {section.heading!r} would mix rows of different runs, such as {examples}")
        if titled:
            notes = [f"This table comes from {_run_name(run)}." for run in runs if run]
            table = _table([_cells(title, row, ends[row.name]) for title, row in titled])
            sections.append("\n\n".join((f"## {section.heading}", section.text, table, *notes)))
    return sections


def _ends_of(row: Row, by_name: Mapping[str, Row]) -> list[Row]:
    return [by_name[name] for name in (f"{row.name}.low", f"{row.name}.high") if name in by_name]


def _run_name(run: str | None) -> str:
    return f"a separate run on {run[:10]} at {run[11:16]}" if run else "the run of `tradetui bench all`"


def _table(lines: Sequence[Sequence[str]]) -> str:
    """Return a Markdown table without the columns that are empty."""
    headings = ("case", "unit", "measured", "baseline", "baseline value", "result", "cycles")
    aligns = ("---", "---", "--:", "---", "--:", "---", "--:")
    columns = [column for column in zip(headings, aligns, *lines, strict=True) if any(column[2:])]
    return "\n".join(f"| {' | '.join(line)} |" for line in zip(*columns, strict=True))


def _cells(title: str, row: Row, ends: Sequence[Row]) -> tuple[str, ...]:
    if row.unit == RATE_UNIT and row.theirs:
        row = replace(row, unit=TIME_UNIT, ours=1e3 / row.ours, theirs=1e3 / row.theirs)
    # `against` holds the baseline, the number of cycles and the venue latency, separated by semicolons.
    baseline, _, details = (row.against or "").partition("; ")
    cycles = re.search(r"(\d+) cycles", details)
    return (
        title,
        _UNITS.get(row.unit, row.unit),
        _with_interval(row.ours, [end.ours for end in ends]),
        _BASELINES.get(baseline, baseline),
        _with_interval(row.theirs, [end.theirs for end in ends]),
        speed_up_text(row),
        cycles[1] if cycles else "",
    )


def _with_interval(value: float | None, ends: Sequence[float | None]) -> str:
    if value is None:
        return ""
    interval = "–".join(_value(end) for end in ends if end is not None)
    return f"{_value(value)} ({interval})" if interval else _value(value)


def _value(value: float) -> str:
    return f"{value:,.0f}" if value >= 1_000 else f"{value:.4g}"
