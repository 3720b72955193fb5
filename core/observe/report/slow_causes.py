"""The part of a report that ranks the causes of slow cycles over the whole recording, for swarms and programs."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing
from dataclasses import dataclass
from typing import Final

from core.model.conditions import Condition
from core.model.hangs import Hang, HangState, final_hangs
from core.model.text.plain_text import duration
from core.model.traced_cycles import CycleCause
from core.observe.analysis.slow_cycles import CAUSE_NAMES, place_name, process_name, sentence
from core.observe.client.hangs.description import hang_text
from core.observe.recorder.recording import SessionRecording
from core.observe.recorder.traced_table import damage_sentence
from core.observe.report.layout import Block, Paragraph, ReportTable, Section
from core.session.store import Session

SHARE_MIN: Final = 0.01
"""A cause with a smaller share is shown only if it was the main cause of a cycle."""
CAUSES_SHOWN: Final = 3
NOT_TRACED: Final = (
    "This recording is from a release that did not trace slow cycles. Record a new session to see their causes."
)

_REMEDIES: Final = {
    CycleCause.COMPUTING: "Cache or vectorise the work at that place, or spread it over several cycles.",
    CycleCause.GARBAGE_COLLECTION: "Call gc.freeze() after start-up, raise the limits of gc.set_threshold(), and keep"
    " long-lived data in arrays instead of many small objects.",
    CycleCause.GIL: "Move that thread's work to another process, or to code that releases the interpreter lock.",
    CycleCause.EVENT_LOOP: "Run the blocking call through asyncio.to_thread() or a process pool, or split it with"
    " awaits.",
    CycleCause.CPU_QUEUE: "Stop other busy processes, add cores, or reserve cores with `taskset`. In a container, raise"
    " its CPU limit.",
    CycleCause.DISK: "Write and sync in a background thread, read files before the loop starts, or use a faster disk.",
    CycleCause.NETWORK: "Keep connections open, send requests concurrently and with a timeout, or run closer to the"
    " server.",
    CycleCause.LOCK_OR_SLEEP: "Remove the sleep, or shorten the time for which other threads hold the lock.",
    CycleCause.STOPPED: "Find what paused the process: SIGSTOP, a debugger, a paused container, or a virtual machine"
    " that was suspended or migrated.",
    CycleCause.UNKNOWN: "Run `tradetui export`, and open slow_cycles.json in Perfetto to see what surrounds the wait.",
    CycleCause.CHILD_PROCESS: "Collect the child's result in a later cycle, or keep one worker process running instead"
    " of starting one each time. Give the wait a timeout.",
}
_SWARM_REMEDIES: Final = _REMEDIES | {
    CycleCause.COMPUTING: "If the place is in your strategy, cache or vectorise its work. Otherwise check that"
    " all optimisations are on (key 9), or trade fewer instruments.",
    CycleCause.GARBAGE_COLLECTION: "If you run your own strategy, keep its history in arrays instead of many small"
    " objects. Otherwise check that batching is on (key b), which creates fewer messages.",
    CycleCause.EVENT_LOOP: "If the place is in your strategy, shorten its work. Otherwise close monitors that you do"
    " not need, and check that batching is on (key b), which leaves fewer messages to handle.",
    CycleCause.CPU_QUEUE: "The swarm's processes also compete with each other. Provide a core for each node and the"
    " gateway, or spread them over several hosts, and stop other busy processes.",
    CycleCause.DISK: "Put the session on a local SSD that nothing else writes to. Check that batching is on (key b),"
    " which needs fewer syncs.",
    CycleCause.NETWORK: "Check the links and the venue for delay and loss. If a toggle would save round trips, the"
    " conclusion names it.",
}


@dataclass(frozen=True, slots=True)
class RankedCause:
    """One cause of slow cycles. `process`, `where` and `slowest` are None if it was no cycle's main cause."""

    cause: CycleCause
    share: float
    """The cause's share of the time by which all slow cycles exceeded usual ones, 0 to 1."""
    excess_ms: float
    cycles: int
    """Number of slow cycles with this main cause."""
    process: str | None
    """The commonest process of those cycles."""
    where: str | None
    """The commonest place in that process, as `MODULE:FUNCTION:LINE`; None if none is known."""
    slowest: str | None
    """A sentence about the slowest of those cycles."""
    remedy: str


@dataclass(frozen=True, slots=True)
class SlowCauses:
    """The slow cycles of a whole recording, under any toggles."""

    first_cycle: int
    """The first traced cycle; 0 if there is none."""
    slow_cycles: int
    skipped: int
    """Number of further slow cycles that were not traced, to limit the cost of tracing."""
    causes: tuple[RankedCause, ...]
    """The causes, largest share first."""


def read_slow_causes(
    session: Session, after_cycle: int = 0, condition: Condition = Condition.NONE
) -> SlowCauses | None:
    """Rank the causes under `condition`; return None if the recording predates tracing. Raises RecordingError."""
    with closing(SessionRecording(session.recording_file, read_only=True)) as recording:
        table, remedies = recording.traced, _SWARM_REMEDIES if recording.tree.is_swarm else _REMEDIES
        if not table.exists():
            return None
        table.count_after(after_cycle)
        table.count_only(condition)
        totals, excess, main = table.totals(), table.excess_ms(), table.main_causes()
        traces = table.read([slowest for _, slowest, _, _ in main.values()])
    excess = {cause: ms for cause, ms in excess.items() if ms > 0}
    causes = []
    for cause, ms in sorted(excess.items(), key=lambda item: -item[1]):
        count, number, process, where = main.get(cause, (0, 0, None, None))
        trace, share = traces.get(number), ms / sum(excess.values())
        slowest = sentence(trace) if trace else f"{damage_sentence([number]).capitalize()}." if count else None
        causes.append(RankedCause(cause, share, ms, count, process, where or None, slowest, remedies[cause]))
    return SlowCauses(*totals, tuple(causes))


def main_cause(slow: SlowCauses | None) -> list[str]:
    """Return a sentence on the main cause of slow cycles, if there is one."""
    if slow is None or not slow.causes:
        return []
    top = slow.causes[0]
    return [f"Main cause of slow cycles: {CAUSE_NAMES[top.cause]}, with {top.share:.0%} of their extra time."]


def slow_causes_section(slow: SlowCauses | None, hangs: Iterable[Hang] = ()) -> Section:
    blocks = _blocks(slow)
    if unfinished := [hang_text(each) for each in final_hangs(hangs) if each.state is HangState.UNFINISHED]:
        blocks = (Paragraph(f"This section counts only completed cycles. Left out: {'; '.join(unfinished)}."), *blocks)
    return Section("Why cycles were slow", blocks)


def _blocks(slow: SlowCauses | None) -> tuple[Block, ...]:
    if slow is None:
        return (Paragraph(NOT_TRACED),)
    if not slow.first_cycle:
        return (Paragraph("No cycle was traced. Record a longer session to see the causes of slow cycles."),)
    count = f"{slow.slow_cycles:,} slow cycle{'s' * (slow.slow_cycles != 1)}" if slow.slow_cycles else "no slow cycles"
    text = f"From cycle {slow.first_cycle:,}, the first that was traced, the recording holds {count}."
    if slow.skipped:
        text += f" To limit the cost of tracing, {slow.skipped:,} more went untraced, and the figures leave them out."
    if not (shown := [each for each in slow.causes if each.cycles or each.share >= SHARE_MIN]):
        return (Paragraph(text),)
    rows = tuple(
        (
            CAUSE_NAMES[each.cause],
            f"{each.share:.1%}",
            duration(each.excess_ms),
            f"{each.cycles:,}",
            process_name(each.process) if each.process else "–",
            place_name(each.where) if each.where else "–",
        )
        for each in shown[:CAUSES_SHOWN]
    )
    caption = (
        "The excess is the time by which slow cycles exceeded usual ones. Each cycle counts for its largest cause."
    )
    if len(shown) > CAUSES_SHOWN:
        caption += f" The largest of {len(shown)} causes; `--json` has all."
    table = ReportTable(("cause", "share", "excess", "cycles", "process", "place"), rows, caption, wrapped=(4, 5))
    main = shown[0]
    advice = " ".join(filter(None, (main.slowest, f"What to do: {main.remedy}")))
    return Paragraph(text), table, Paragraph(advice)
