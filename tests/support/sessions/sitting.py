"""A session of key presses and experiments whose cycle times a test chooses."""

from __future__ import annotations

from dataclasses import replace

from core.model.loop import swarm_loop
from core.model.toggles import OwnSwitch, parse_toggles
from core.observe.analysis.conclusion import conclude
from core.observe.analysis.designs import pair_design
from core.observe.analysis.interleaved import InterleavedExperiment
from core.observe.analysis.results.log import ResultLog
from core.observe.analysis.results.table import build_results
from core.observe.report.results.conclusion import conclusion_text
from core.observe.report.results.row_text import ResultWords
from tests.support.sessions.interleaved import ended, record
from tests.support.tui.fixtures import FakeSession

SNAPSHOT = FakeSession(cycles=1).snapshot()


class Sitting:
    """A log of cycles whose times the test chooses, which begins with the setting `first` at 100 ms."""

    def __init__(self, first="baseline", **changes):
        self.log = ResultLog()
        self.now_ns = SNAPSHOT.taken_ns
        self.cycle = 0
        self.experiments = []
        self.run(first, 100.0, **changes)

    def run(self, toggles, ms, count=30, *, idle_s=0, bar_s=0, faults=(), **changes):
        self.now_ns += idle_s * 10**9
        template = replace(SNAPSHOT.cycles[0], toggles=parse_toggles(toggles), wall_ms=ms, **changes)
        for _ in range(count):
            self.cycle += 1
            self.log.add([replace(template, cycle=self.cycle, started_ns=self.now_ns)], self.experiments, faults)
            self.now_ns += bar_s * 10**9 or int(ms * 1e6)
        return self

    def experiment(self, design, **changes):
        state = ended(InterleavedExperiment(design), lambda n, each: record(n, 80.0 if each.batching else 100.0, each))
        self.experiments.append(replace(state, **changes))
        return self

    def trial(self, first, second, times_ms):
        """Run an experiment on two settings with its cycles, which end in a block of `first`."""
        cells = (parse_toggles(first), parse_toggles(second))
        time_ms = dict(zip(cells, times_ms, strict=True))
        state = ended(InterleavedExperiment(pair_design(*cells)), lambda n, each: record(n, time_ms[each], each))
        self.experiments.append(replace(state, started_ns=self.now_ns, ended_ns=0, running=True))
        self.run(second, times_ms[1], 16).run(first, times_ms[0], 16)
        self.experiments[-1] = replace(self.experiments[-1], ended_ns=self.now_ns, running=False)
        return self

    def snapshot(self):
        last = self.log.last
        return replace(SNAPSHOT, toggles=last.toggles, condition=last.condition, taken_ns=self.now_ns)

    def results(self):
        return build_results(self.log, self.experiments, self.snapshot())

    def conclusion(self, advice=()):
        return conclude(self.results(), self.snapshot(), advice=advice)

    def text(self, advice=()):
        return conclusion_text(self.conclusion(advice), self.words().loop)

    def table(self, context=None):
        results = self.results()
        return results.table_of(context or results.context)

    def words(self):
        return ResultWords(self.table(), swarm_loop((OwnSwitch("t", "cache", "cold", "warm"),)))
