"""Finds the few spans that an experiment's toggle changed.

Of thirty 95 % intervals, one or two exclude 1 by chance. A toggle also shifts every span slightly, through the caches
and the competition for cores. So a span counts as changed only if its interval excludes 1 after a Bonferroni correction
for the number of spans, and if its change matters to the cycle.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import lru_cache
from math import log
from typing import Final

from core.model.loop import UNTIMED, SpanTree
from core.observe.analysis.bootstrap import CONFIDENCE, PairedRatio
from core.observe.analysis.designs import student_t_quantile
from core.observe.analysis.interleaved import Result, SpanResult
from core.observe.analysis.statistics import OWN_PARENT
from core.observe.analysis.what_if import acts_on

CYCLE_SHARE_MIN: Final = 0.01
"""A change below this share of the slower cycle matters only in a span that the toggle aims at."""
EFFECT_SHARE_MIN: Final = 0.1
FACTOR_MIN: Final = 2.0
"""A change below both this share of the cycle's change and this factor is a side effect."""
EXPLAINED_SHARE_MIN: Final = 0.8
"""A nested span explains its parent's change if their changes agree to this share."""
_FREEDOM_MAX: Final = 30
"""More degrees of freedom would hardly narrow the correction."""


def change_ms(span: SpanResult) -> float:
    return span.second_ms - span.first_ms


def changed_spans(result: Result, tree: SpanTree) -> set[str]:
    """Return the names of the spans that changed between two settings, excluding the whole cycle."""
    spans = result.spans[1:]
    tests = sum(span.ratio is not None for span in spans)
    widening = _widening(max(1, tests), min(max(1, result.replicates - 1), _FREEDOM_MAX))
    targets: Collection[str] = ()
    if tree.is_swarm and len(result.design.keys) == 1:
        targets = acts_on(result.design.keys[0], (span.name for span in spans))
    found = set()
    for span in spans:
        matters = _matters(span, result)
        if span.ratio is None:
            ran_on_one_side = not span.first_ms or not span.second_ms
            is_changed = matters and ran_on_one_side and result.main.ratio.excludes_one
        else:
            is_changed = (matters or span.name in targets) and _excludes_one(span.ratio, widening)
        if is_changed:
            found.add(span.name)
    return found


def _matters(span: SpanResult, result: Result) -> bool:
    shorter_ms, longer_ms = sorted((span.first_ms, span.second_ms))
    size_ms = longer_ms - shorter_ms
    if size_ms < CYCLE_SHARE_MIN * max(result.cell_ms):
        return False
    effect_ms = max(result.cell_ms) - min(result.cell_ms)
    return size_ms >= EFFECT_SHARE_MIN * effect_ms or longer_ms >= FACTOR_MIN * shorter_ms


@lru_cache(maxsize=64)
def _widening(tests: int, freedom: int) -> float:
    """Return the factor by which each of `tests` intervals must grow for all of them to hold together."""
    tail = (1.0 - CONFIDENCE) / 2.0
    return student_t_quantile(1.0 - tail / tests, freedom) / student_t_quantile(1.0 - tail, freedom)


def _excludes_one(ratio: PairedRatio, widening: float) -> bool:
    if not ratio.excludes_one:
        return False
    nearer_end = ratio.low if ratio.low > 1.0 else ratio.high
    return abs(log(ratio.ratio)) > widening * abs(log(ratio.ratio / nearer_end))


def enclosing_spans(name: str, tree: SpanTree) -> Iterator[str]:
    """Yield the spans around `name`, which may also be `untimed` or a span of the user's strategy."""
    if name in tree:
        yield from tree.ancestors(name)
    elif tree.is_swarm and name != UNTIMED:
        while name := name.rpartition("/")[0]:
            yield name
        yield OWN_PARENT
        yield from tree.ancestors(OWN_PARENT)
    else:
        yield tree.root


def main_changes(result: Result, tree: SpanTree) -> list[tuple[SpanResult, SpanResult]]:
    """Return the changed spans that no other changed span encloses, the largest change first.

    Each is paired with the innermost span that explains its change, which may be the span itself.
    """
    names = changed_spans(result, tree)
    changed = [span for span in result.spans if span.name in names]
    around = {name: set(enclosing_spans(name, tree)) for name in names}
    found = []
    for span in sorted(changed, key=lambda each: -abs(change_ms(each))):
        if names.isdisjoint(around[span.name]):
            inner = [each for each in changed if span.name in around[each.name] and _explains(each, span)]
            found.append((span, max(inner, key=lambda each: len(around[each.name]), default=span)))
    return found


def _explains(inner: SpanResult, outer: SpanResult) -> bool:
    return abs(change_ms(outer) - change_ms(inner)) <= (1.0 - EXPLAINED_SHARE_MIN) * abs(change_ms(outer))
