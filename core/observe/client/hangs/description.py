"""Describes a hang in one sentence. Age, cause and line come first, so that a narrow screen cuts off only the rest."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from core.model.hangs import Hang, HangState, final_hangs
from core.model.text.plain_text import age, duration, plain
from core.model.traced_cycles import PROGRAM, CycleCause, TracedCycle
from core.observe.analysis.slow_cycles import CAUSE_NAMES, place_name, process_name
from core.own_packages import NAMES as OWN_PACKAGES

_OUTCOMES: Final = {
    HangState.ENDED: "hung for {age}, then continued",
    HangState.FAILED: "hung for {age}, until an exception ended it",
    HangState.UNFINISHED: "was still unfinished after {age}",
}
_ACTIVITIES: Final = CAUSE_NAMES | {
    CycleCause.GIL: "blocked by another thread",
    CycleCause.EVENT_LOOP: "blocked by another task",
    CycleCause.DISK: "waiting for the disk",
    CycleCause.NETWORK: "waiting for the network",
    CycleCause.LOCK_OR_SLEEP: "sleeping or waiting for a lock",
    CycleCause.CHILD_PROCESS: "waiting for a child process",
    CycleCause.UNKNOWN: "unknown cause",
}
UNEVEN_FACTOR: Final = 10.0
"""If some cycles take this many times the median, as in a loop that mostly polls, the median alone would mislead."""


def hang_text(hang: Hang, *, with_internals: bool = True) -> str:
    """Return a text such as `cycle 61 overdue, 5 s so far: computing in fit (bot, line 10); usually 1.20 ms`.

    Without `with_internals`, places in tradetui's own code are left out.
    """
    text = f"{hang_headline(hang)}: {'waiting for a pipe' if _is_pipe(hang) else _ACTIVITIES[hang.cause]}"
    is_whole = with_internals or hang.process == PROGRAM
    if places := [place for place in hang.stack[:2] if is_whole or place.partition(".")[0] not in OWN_PACKAGES]:
        text += " in " + ", called by ".join(map(place_name, places))
    elif is_whole:
        text += ", line unknown"
    if hang.cycle is not None and hang.process != PROGRAM:
        text += f", on {process_name(hang.process)}"
    if hang.cycle is not None and hang.usual_ms is None:
        text += "; no earlier cycle to compare with"
    elif hang.usual_ms is not None and (hang.cycle is not None or hang.is_pause):
        text += f"; {'the usual pause is' if hang.is_pause else 'usually'} {duration(hang.usual_ms)}"
        if hang.longest_ms is not None and hang.longest_ms > UNEVEN_FACTOR * hang.usual_ms:
            text += f", at times {duration(hang.longest_ms)}"
    return plain(text)


def short_hang_text(hang: Hang) -> str:
    """Return the text for one narrow row. The line comes before the names, which can have any length."""
    if not hang.stack:
        return hang_text(hang)
    named, _, line = hang.where.rpartition(":")
    module, _, function = named.rpartition(":")
    cause = "pipe" if _is_pipe(hang) else CAUSE_NAMES[hang.cause]
    return plain(f"{hang_headline(hang)}: line {line} of {module} ({cause}, in {function})")


def hang_headline(hang: Hang) -> str:
    lasted = age(hang.ms / 1e3)
    if hang.is_pause:
        return f"no cycle for the last {lasted}" if hang.state is HangState.UNFINISHED else f"no cycle for {lasted}"
    subject = process_name(hang.process) if hang.cycle is None else f"cycle {hang.cycle:,}"
    return f"{subject} {_predicate(hang).format(age=lasted)}"


def hang_sentence(hang: Hang, *, with_internals: bool = True) -> str:
    text = hang_text(hang, with_internals=with_internals)
    return f"{text[0].upper()}{text[1:]}."


def hang_summary(hangs: Iterable[Hang], *, with_internals: bool = True) -> list[str]:
    """Return a result's sentences: one for each serious hang, and one for the longest of the others."""
    final = final_hangs(hangs)
    sentences = [hang_sentence(each, with_internals=with_internals) for each in final if each.is_serious]
    if brief := [each for each in final if not each.is_serious]:
        others = " The JSON result also lists shorter hangs." if len(brief) > 1 else ""
        longest = max(brief, key=lambda each: each.ms)
        sentences.append(hang_sentence(longest, with_internals=with_internals) + others)
    return sentences


def hang_notes(hangs: Iterable[Hang], traced: Iterable[TracedCycle] | None) -> list[str]:
    """Return the sentences for a report's front page, with the causes that the cycles' traces found afterwards."""
    traces = {each.cycle: each for each in traced or ()}
    explained = (hang if hang.cycle is None else _explained(hang, traces.get(hang.cycle)) for hang in hangs)
    return hang_summary(explained, with_internals=False)


def _explained(hang: Hang, trace: TracedCycle | None) -> Hang:
    """Fill in an unknown cause. While a cycle hangs, its process sees what it awaits, but not why that is late."""
    is_unknown = hang.cause is CycleCause.UNKNOWN and not hang.is_on_pipe
    if not is_unknown or trace is None or trace.verdict is None or trace.process != hang.process:
        return hang
    stack = hang.stack if trace.verdict.process == hang.process else ()
    return replace(hang, cause=trace.verdict.cause, process=trace.verdict.process, stack=stack)


def _is_pipe(hang: Hang) -> bool:
    return hang.is_on_pipe and hang.cause is CycleCause.UNKNOWN


def _predicate(hang: Hang) -> str:
    if hang.state is HangState.FAILED and hang.process != PROGRAM:  # The user's strategy need not have raised anything.
        return "hung for {age}, and was then abandoned"
    if hang.cycle is None and hang.process != PROGRAM:
        return "has been silent for {age}" if hang.state is HangState.OPEN else "was silent for {age}"
    if hang.state is HangState.ENDED and hang.cycle is not None and hang.usual_ms is None:
        return "took {age}"
    if hang.state is HangState.UNFINISHED and hang.cycle is None:
        return "spent its last {age} in one call"
    if hang.state is not HangState.OPEN:
        return _OUTCOMES[hang.state]
    if hang.cycle is None:
        return "has been in one call for {age}" if hang.usual_ms is None else "has hung for {age}"
    return "has run for {age}" if hang.usual_ms is None else "overdue, {age} so far"
