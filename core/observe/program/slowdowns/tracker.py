"""Keeps the slowdowns of a command, whose measured process may be replaced by another."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Sequence
from dataclasses import replace

from core.model.loop import SpanTree
from core.model.program import SampledLine, Slowdown
from core.observe.program.slowdowns.gauges import GaugeReader
from core.observe.program.slowdowns.stages import SLOWDOWNS_MAX, SlowdownWatch


class SlowdownTracker:
    def __init__(self) -> None:
        self.watch = SlowdownWatch()
        self.found: tuple[Slowdown, ...] = ()
        """The result of the latest `review`."""
        self.unclear: Slowdown | None = None
        self._reader: GaugeReader | None = None
        self._earlier: tuple[Slowdown, ...] = ()

    def follow(self, pid: int) -> None:
        """Begin the history of another process. What was found so far stays: it may be why the bot was restarted."""
        self._earlier = self.found
        self.watch = SlowdownWatch()
        self._reader = GaugeReader(pid)

    def read_gauges(self, now_s: float, probe_thread: int = 0) -> None:
        if self._reader is not None and (gauges := self._reader.read_if_due(now_s, probe_thread)) is not None:
            self.watch.gauges = gauges

    def review(self, tree: SpanTree, lines: Sequence[SampledLine], helpers: Collection[str] = ()) -> None:
        """Bring `found` and `unclear` up to date."""
        found = self.watch.slowdowns(tree, helpers)
        self.unclear = self.watch.unclear
        current = {each.stage: _with_caller(_with_callee(each, lines), tree) for each in found}
        earlier = [each for each in self._earlier if each.stage not in current]
        self.found = (*current.values(), *earlier)[:SLOWDOWNS_MAX]


def _with_caller(slowdown: Slowdown, tree: SpanTree) -> Slowdown:
    parent = tree[slowdown.stage].parent
    return slowdown if parent == tree.root else replace(slowdown, inside=parent)


def _with_callee(slowdown: Slowdown, lines: Sequence[SampledLine]) -> Slowdown:
    """Name the untimed function, such as a closure or a generator, that has most of the stage's samples."""
    shares: defaultdict[str, float] = defaultdict(float)
    for line in lines:
        if line.stage == slowdown.stage:
            shares[line.call] += line.share
    callee = next((call for call, share in shares.items() if share > 0.5), "")
    # After a smaller growth, the callee with most samples could be one that was slow all along.
    is_mostly_growth = slowdown.after_ms > 3 * slowdown.before_ms
    return replace(slowdown, mostly_in=callee) if is_mostly_growth and not slowdown.mostly_in else slowdown
