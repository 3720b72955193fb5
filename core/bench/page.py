"""The sections of the benchmark page: each row of `tradetui bench all` with a title in words and a verdict."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from core.bench.all_plan import VENUE_LATENCY_MS, tasks_of
from core.bench.rows import Row
from core.model.toggles import differences


@dataclass(frozen=True, slots=True)
class Section:
    """One table of the page. `titles` maps a pattern of row names to the row's title, which may use its groups."""

    heading: str
    text: str
    titles: dict[str, str]

    def title_of(self, name: str) -> str | None:
        """Return the title of the row called `name`, or None if the row belongs to another section."""
        for pattern, title in self.titles.items():
            if match := re.fullmatch(pattern, name):
                return title.format(*(f"{int(group):,}" if group.isdecimal() else group for group in match.groups()))
        return None


def _toggle_titles(pattern: str) -> dict[str, str]:
    """Return titles such as `batching on` for the planned comparisons whose row name matches `pattern`."""
    return {
        re.escape(each.row): differences(each.second, each.first)[0]
        for task in tasks_of(short=False)
        for each in task.comparisons
        if re.fullmatch(pattern, each.row)
    }


_STAGES = {
    "cycles_per_s": "whole cycle",
    "quic_ms_per_cycle": "coordination over QUIC",
    "order_ms_per_cycle": "order execution",
    "serialization_ms_per_cycle": "serialization",
    "dtw_ms_per_cycle": "pattern matching",
}
_DELAYS = {"0ms": "no injected delay", r"([1-9]\d*)ms": "venue latency {} ms", r"link(\d+)ms": "link delay {} ms"}
_MODES = {"raft": "Raft", "bft": "Byzantine"}
_UNITS = {
    "1,000 ÷ ms of a median cycle": "cycles per second",
    "ms a cycle": "ms per cycle",
    "decisions/s": "decisions per second",
}
_BASELINES = {
    "serialization msgpack": "MessagePack maps",
    "consensus bft": "Byzantine",
    "zero rtt off": "0-RTT off",
    "async confirmation off": "asynchronous confirmation off",
    "dtw kernel batch": "SIMD batch",
}

SECTIONS = (
    Section(
        "All optimisations together",
        "This table compares all optimisations on with all off, for the whole cycle and for four of its stages. "
        "Cycles per second are computed from the median cycle time. Both sides use the same kernel for pattern "
        "matching.",
        {
            rf"all\.{stage}\.{delay}": f"{title}, {condition}"
            for stage, title in _STAGES.items()
            for delay, condition in _DELAYS.items()
        },
    ),
    Section(
        "Each optimisation alone",
        "Each row switches on one optimisation, with all others off. The injected venue latency is "
        f"{VENUE_LATENCY_MS:g} ms.",
        _toggle_titles(r"toggle\.\w"),
    ),
    Section(
        "Each optimisation with all others on",
        "Each row compares one optimisation on and off, with all others on. The injected venue latency is "
        f"{VENUE_LATENCY_MS:g} ms.",
        _toggle_titles(r"toggle\.\w\.others_on"),
    ),
    Section(
        "Larger swarms, larger markets and slower links",
        "Each row compares all optimisations on with all off. The larger markets are resampled from the shipped data.",
        {
            r"scale\.nodes\.(\d+)": "{} nodes",
            r"scale\.proposals\.(\d+)\.resampled": "{} instruments",
            r"scale\.link\.(\d+)ms": "link delay {} ms",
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
        "In the consensus benchmark, four nodes sync every vote to disk and decide one proposal at a time, without "
        "trading. The baseline is etcd or PySyncObj, where installed, with as many writes in flight as a proposal "
        "has decisions; etcd is called through its JSON gateway. A Byzantine decision takes two rounds of signed "
        "votes, each with a sync to disk; Raft and etcd take one round.",
        {
            **{rf"{mode}\.durable\.1": f"{title}, 1 decision per proposal" for mode, title in _MODES.items()},
            **{rf"{mode}\.durable\.(\d+)": f"{title}, {{}} decisions per proposal" for mode, title in _MODES.items()},
            r"raft\.consensus_time": "Raft, latency of one decision",
        },
    ),
)
_OTHER = Section("Other results", "These rows are shown by their names in the JSON file.", {"(.*)": "`{}`"})


def is_gain(row: Row) -> bool:
    """Return whether the row's whole interval is above 1."""
    return row.ratio_lo is not None and row.ratio_lo > 1.0


def is_loss(row: Row) -> bool:
    """Return whether the row's whole interval is below 1."""
    return row.ratio_hi is not None and row.ratio_hi < 1.0


def sections_of(rows: Sequence[Row]) -> list[str]:
    """Return the Markdown of each section that has rows. Every row appears exactly once."""
    sections = []
    for section in (*SECTIONS, _OTHER):
        titled = [(section.title_of(row.name), row) for row in rows]
        rows = [row for title, row in titled if title is None]
        if lines := [_line(title, row) for title, row in titled if title is not None]:
            head = "| case | unit | measured | baseline | baseline value | speed-up | 95 % interval | result | cycles |"
            table = "\n".join((head, "|---|---|--:|---|--:|--:|--:|---|--:|", *lines))
            sections.append(f"## {section.heading}\n\n{section.text}\n\n{table}")
    return sections


def _line(title: str, row: Row) -> str:
    # `against` holds the baseline, the number of cycles and the venue latency, separated by semicolons.
    baseline, _, details = (row.against or "").partition("; ")
    cycles = re.search(r"(\d+) cycles", details)
    verdict = "gain" if is_gain(row) else "**loss**" if is_loss(row) else "no clear difference"
    cells = (
        title,
        _UNITS.get(row.unit, row.unit),
        _value(row.ours),
        _BASELINES.get(baseline, baseline),
        "" if row.theirs is None else _value(row.theirs),
        "" if row.ratio is None else f"{row.ratio:,.2f}",
        "" if row.ratio_lo is None else f"{row.ratio_lo:,.2f}–{row.ratio_hi:,.2f}",
        "" if row.ratio_lo is None else verdict,
        cycles[1] if cycles else "",
    )
    return f"| {' | '.join(cells)} |"


def _value(value: float) -> str:
    return f"{value:,.0f}" if value >= 1_000 else f"{value:.4g}"
