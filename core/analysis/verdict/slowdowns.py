"""Describes a program's slowdowns, in words and for JSON results."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from typing import Any

from core.model.program import Slowdown
from core.runtime.plain_text import byte_count, duration


def slowdown_sentence(slowdown: Slowdown) -> str:
    """Say which stage grew, from what to what, and what the memory did. The sentence has no final full stop."""
    bound = "at most " if slowdown.is_before_a_bound else ""
    times = f"from {bound}{duration(slowdown.before_ms)} to {duration(slowdown.after_ms)}"
    cycles = f"between cycles {slowdown.before_cycle:,} and {slowdown.after_cycle:,}"
    place = f", mostly in {slowdown.mostly_in}" if slowdown.mostly_in else ""
    caller = f" (inside {slowdown.inside})" if slowdown.inside else ""
    return f"{slowdown.stage}{caller} slowed {times} {cycles}{place}; {_memory_clause(slowdown)}"


def _memory_clause(slowdown: Slowdown) -> str:
    if slowdown.memory_before_bytes is None or slowdown.memory_after_bytes is None:
        return "memory is unknown"
    verb = "grew" if slowdown.memory_grew else "did not grow"
    sizes = f"{byte_count(slowdown.memory_before_bytes)} → {byte_count(slowdown.memory_after_bytes)}"
    return f"memory {verb} with it ({sizes})"


def slowdowns_json(slowdowns: Iterable[Slowdown]) -> list[dict[str, Any]]:
    """Return the field `slowdowns` of `profile --json` and of a program's report."""
    return [asdict(each) | {"memory_grew": each.memory_grew} for each in slowdowns]
