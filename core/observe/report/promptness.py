"""The report's figures on how promptly the swarm trades: the time to the fill, back-pressure, and the pace."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import asdict
from typing import Any

from core.model.records import CycleRecord
from core.model.text.plain_text import duration
from core.observe.analysis.prediction.swarm import BACKLOG_SHARE_MIN, BACKPRESSURE
from core.observe.analysis.promptness import Fills, PaceSummary, summarise_fills, summarise_pace
from core.observe.report.evidence import Evidence
from core.observe.report.profile import Profile


def promptness_text(evidence: Evidence, profile: Profile) -> str:
    """Describe the time to the fill of the profiled cycles and, where they apply, back-pressure and the pace."""
    sentences = _fill_sentences(evidence.cycles)
    backlog = profile.share(BACKPRESSURE)
    if backlog >= BACKLOG_SHARE_MIN:
        sentences.append(f"The leader waits for the gateway's backlog in {backlog:.0%} of the cycle time.")
    if (pace := _pace(evidence.cycles)) is not None:
        sentences.append(
            f"Under the pace {evidence.settings.pace}, the swarm reached {pace.steps_per_s:.3g} steps per second. The"
            f" median step was {duration(pace.late_p50_ms)} late, and the last {duration(pace.late_last_ms)}."
        )
    return " ".join(sentences)


def promptness_to_dict(evidence: Evidence) -> dict[str, Any]:
    """Return `fills` and `pace` of the profiled cycles as JSON values; each is None if it was not measured."""
    found = {"fills": summarise_fills(evidence.cycles), "pace": _pace(evidence.cycles)}
    return {name: None if summary is None else asdict(summary) for name, summary in found.items()}


def _fill_sentences(cycles: Sequence[CycleRecord]) -> list[str]:
    fills = Fills.of(cycles)
    summary = fills.summary
    if summary is None:
        return [f"Time to the fill: {fills.text(duration)}."]
    start = "the bar's close" if any(record.bars_ms is not None for record in cycles) else "the cycle's start"
    sentences = [
        f"From {start} to the fill, an order takes {fills.text(duration)} on average"
        f" (median {duration(summary.p50_ms)}, p99 {duration(summary.p99_ms)}).",
        f"Of {summary.orders:,} orders, {summary.expired:,} expired, {summary.waiting:,} were still waiting, and"
        f" {summary.unfilled:,} came back from the venue unfilled.",
    ]
    if summary.lost:
        sentences.append("Expired and waiting orders count with at least their lifetime.")
    return sentences


def _pace(cycles: Sequence[CycleRecord]) -> PaceSummary | None:
    """Summarise the longest unbroken run of `cycles`, because other settings ran in the gaps."""
    runs: dict[int, list[CycleRecord]] = {}
    for index, record in enumerate(cycles):
        runs.setdefault(record.cycle - index, []).append(record)
    return summarise_pace(max(runs.values(), key=len))
