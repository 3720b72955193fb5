"""What one call of a function did, and the verdict on the outcomes of the old and the new function."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, NamedTuple

from .checkpoint import names_in
from .values import CUT, OPAQUE, Description, Finding, describe, findings, library_class, summary

RESULT_NODES_MAX = 500_000
ARGUMENT_NODES_MAX = 50_000
GLOBAL_NODES_MAX = 2_000
FINDINGS_MAX = 1000
ROUNDING = "1e-9"
"""The tolerance to suggest if it explains a difference."""


class CallOutcome(NamedTuple):
    exception: str
    """The type and message of the exception that the call raised; empty if it returned."""
    result: Description
    arguments: dict[str, Description]
    """The arguments after the call, and the global queues, whose items leave the function like a result."""
    global_variables: dict[str, Description]
    """The other global data that the old function's code refers to."""
    notes: tuple[str, ...] = ()


def outcome_of(
    old: Callable[..., Any], arguments: Iterable[tuple[str, Any]], result: Any, exception: str
) -> CallOutcome:
    """Describe what a call left behind: its result or exception, its arguments, and the globals that `old` uses."""
    outcome = CallOutcome(exception, describe_result(result), {}, {})
    for name, value in arguments:
        outcome.arguments[f"argument {name}"] = describe(value, ARGUMENT_NODES_MAX)
    queues = (*library_class("queue", "Queue", "SimpleQueue"), *library_class("asyncio", "Queue"))
    for name in sorted(set(names_in(old.__code__)) & old.__globals__.keys()):
        value = old.__globals__[name]
        if not callable(value) and not inspect.ismodule(value):
            described = outcome.arguments if issubclass(type(value), queues) else outcome.global_variables
            described[f"global {name}"] = describe(value, GLOBAL_NODES_MAX)
    return outcome


def describe_result(result: Any) -> Description:
    return describe(result, RESULT_NODES_MAX, is_result=True)


def compare(old: CallOutcome, new: CallOutcome, tolerance: float) -> list[Finding]:
    """Return where the exceptions, results and arguments of two outcomes differ or cannot be compared."""
    if old.exception != new.exception:
        words = [
            f"raised {each.exception}" if each.exception else f"returned {summary(each.result)}" for each in (old, new)
        ]
        found = [Finding("difference", "exception", f"old {words[0]}, new {words[1]}")]
    else:
        found = list(islice(findings(old.result, new.result, "result", tolerance), FINDINGS_MAX))
    return found + _compare_named(old.arguments, new.arguments, tolerance)


def compare_globals(old: CallOutcome, new: CallOutcome, tolerance: float) -> list[Finding]:
    found = _compare_named(old.global_variables, new.global_variables, tolerance)
    return [each for each in found if each.kind == "difference"]


def drift(outcomes: tuple[CallOutcome, CallOutcome], results: list[Description], tolerance: float) -> set[str]:
    """Return the paths, such as `result[0]`, at which a function's result changed when it was called again.

    `outcomes` are the first calls of the old and the new function, and `results` come from their repeated calls.
    """
    pairs = zip(outcomes, results)
    return set().union(*(paths(islice(findings(a.result, b, "result", tolerance), FINDINGS_MAX)) for a, b in pairs))


def paths(found: Iterable[Finding]) -> set[str]:
    return {each.path for each in found if each.kind == "difference"}


def is_lazy(found: list[Finding]) -> bool:
    """Return whether `found` shows a result that may be evaluated lazily, such as an iterator."""
    return any(each.kind == OPAQUE and _root(each) == "result" for each in found)


def is_rounding(old: CallOutcome, new: CallOutcome, globals_count: bool, unstable: set[str]) -> bool:
    """Return whether the outcomes are equal within `ROUNDING`. Globals are compared only if `globals_count`."""
    found = compare(old, new, float(ROUNDING))
    if globals_count:
        found += compare_globals(old, new, float(ROUNDING))
    return "equal" in verdict(found, [], unstable)


def verdict(found: list[Finding], in_globals: list[Finding], unstable: set[str]) -> dict[str, Any]:
    """Return the report on one call.

    Differences in `in_globals` only add a note. Differences at the `unstable` paths do not count, because those paths
    differ even between two runs of the old function.
    """
    differences = [each for each in found if each.kind == "difference"]
    for each in differences:
        if each.path not in unstable:
            return {"difference": each.text, "notes": []}
    if differences:
        reason = f"{differences[0].path} differs between two runs of the old function itself; nothing else differed"
        return {"not_compared": reason, "notes": []}
    notes = []
    for each in found:
        if _root(each) == "result":
            reason = "the result is too large" if each.kind == CUT else f"{each.text}, which cannot be compared"
            return {"not_compared": reason, "notes": []}
        cause = "it is too large" if each.kind == CUT else "it holds native objects"
        notes.append(f"{_root(each)} was compared only in part, because {cause}")
    # A new function may well keep its counters and caches elsewhere.
    if names := sorted({_root(each).removeprefix("global ") for each in in_globals if each.path not in unstable}):
        notes.append(f"these globals differ afterwards, which does not count as a difference: {', '.join(names)}")
    return {"equal": True, "notes": notes}


def _compare_named(old: dict[str, Description], new: dict[str, Description], tolerance: float) -> list[Finding]:
    found = []
    for name, description in old.items():
        if name in new:
            found += _differences_and_one_of_each_other_kind(findings(description, new[name], name, tolerance))
        else:
            found.append(Finding("difference", name, f"{name}: old {summary(description)}, new missing"))
    return found


def _differences_and_one_of_each_other_kind(found: Iterator[Finding]) -> list[Finding]:
    differences: list[Finding] = []
    others = {}
    for each in found:
        if each.kind != "difference":
            others[each.kind] = each
        elif len(differences) < FINDINGS_MAX:
            differences.append(each)
    return [*differences, *others.values()]


def _root(finding: Finding) -> str:
    return finding.path.partition(".")[0].partition("[")[0]
