"""Describes a program's slowdowns, in words and for JSON results."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from typing import Any

from core.model.loop import function_of
from core.model.program import ProgramStatus, Slowdown
from core.model.text.plain_text import byte_count, duration


def slowdown_sentence(slowdown: Slowdown) -> str:
    """Say which stage grew, from what to what, and what the memory did. The sentence has no final full stop."""
    place = f", mostly in {slowdown.mostly_in}" if slowdown.mostly_in else ""
    caller = f" (inside {slowdown.inside})" if slowdown.inside else ""
    change = f"slowed {_times(slowdown)} {_cycles(slowdown)}{place}"
    return f"{slowdown.stage}{caller} {change}; {_memory_clause(slowdown)}{_queue_clause(slowdown)}"


def unclear_growth_notes(program: ProgramStatus) -> list[str]:
    """Return a sentence about growth that the machine may have caused, if there is any."""
    if (growth := program.unclear_growth) is None:
        return []
    change = f"{growth.stage} went {_times(growth)} {_cycles(growth)}{_queue_clause(growth)}"
    return [f"{change}. Whether the program or a busy machine caused this is unknown."]


def slowdown_headline(slowdown: Slowdown) -> str:
    """Say the essentials of `slowdown_sentence` in one line of a small screen."""
    place = f" in {function_of(slowdown.mostly_in)}" if slowdown.mostly_in else ""
    memory = {True: "grew with it", False: "did not grow", None: "is unknown"}[slowdown.memory_grew]
    return f"{function_of(slowdown.stage)} slowed {_times(slowdown)}{place}; memory {memory}"


def _times(slowdown: Slowdown) -> str:
    bound = "at most " if slowdown.is_before_a_bound else ""
    return f"from {bound}{duration(slowdown.before_ms)} to {duration(slowdown.after_ms)}"


def _cycles(slowdown: Slowdown) -> str:
    return f"between cycles {slowdown.before_cycle:,} and {slowdown.after_cycle:,}"


def _queue_clause(slowdown: Slowdown) -> str:
    if slowdown.cpu_queue_before_ms is None or slowdown.cpu_queue_after_ms is None:
        return ""
    waits = f"{duration(slowdown.cpu_queue_before_ms)} → {duration(slowdown.cpu_queue_after_ms)}"
    return f"; the times include waiting for a processor ({waits} in the whole cycle)"


def _memory_clause(slowdown: Slowdown) -> str:
    if slowdown.memory_before_bytes is None or slowdown.memory_after_bytes is None:
        return "memory is unknown"
    verb = "grew" if slowdown.memory_grew else "did not grow"
    sizes = f"{byte_count(slowdown.memory_before_bytes)} → {byte_count(slowdown.memory_after_bytes)}"
    return f"memory {verb} with it ({sizes})"


def slowdowns_json(slowdowns: Iterable[Slowdown]) -> list[dict[str, Any]]:
    """Return the field `slowdowns` of `profile --json` and of a program's report."""
    return [asdict(each) | {"memory_grew": each.memory_grew} for each in slowdowns]
