"""An invented program as a source of cycles: by default a candle bot that works in one cycle of twelve."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

import numpy as np

from core.model.loop import Loop, Span, SpanTree
from core.model.program import ProgramState, ProgramStatus, RunKind, RunPart
from core.model.records import CycleRecord, EventRow, Severity, SwarmSnapshot, program_cycle
from core.model.toggles import BASELINE, OwnSwitch, Toggles, pressed
from core.model.tries import TryResult
from core.observe.client.profile_snapshot import write_export
from core.observe.client.source import program_snapshot
from core.observe.recorder.process import Recorder
from core.observe.recorder.recording import SessionRecording
from core.session.store import Session
from core.timing.cycle_trace import CycleTrace, SwarmTrace
from tests.support.cycle_profile import files_of
from tests.support.tui.traces import InventedTracer

START_NS = 1_790_000_000_000_000_000
PROCESS = "freqtrade.freqtradebot:FreqtradeBot.process"
REFRESH = "freqtrade.data.dataprovider:DataProvider.refresh"
FETCH = "ccxt.async_support.base.exchange:Exchange.fetch"
ANALYZE = "freqtrade.strategy.interface:IStrategy.analyze"
INDICATORS = "slow_strategy:SlowStrategy.populate_indicators"
WMA = "slow_strategy:weighted_average"
ORDERS = "freqtrade.freqtradebot:FreqtradeBot.manage_open_orders"
TREE = SpanTree(
    (
        Span(PROCESS, file="/bot/freqtrade/freqtradebot.py", line=247),
        Span(REFRESH, PROCESS, file="/bot/freqtrade/data/dataprovider.py", line=444),
        Span(ANALYZE, PROCESS, file="/bot/freqtrade/strategy/interface.py", line=1269),
        Span(ORDERS, PROCESS, file="/bot/freqtrade/freqtradebot.py", line=1574),
        Span(FETCH, REFRESH, file="/bot/ccxt/async_support/base/exchange.py", line=168, overlaps=True),
        Span(INDICATORS, ANALYZE, file="/bot/strategies/slow_strategy.py", line=31),
        Span(WMA, INDICATORS, file="/bot/strategies/slow_strategy.py", line=12),
    )
)
TRY_SWITCH = OwnSwitch("t", WMA, "old", "new")
EQUAL_TRY = TryResult(
    WMA,
    "faster:weighted_average",
    "t",
    120,
    5.0,
    4.8,
    5.3,
    True,
    timed_calls=120,
    old_ms=400.0,
    new_ms=80.0,
    share=0.66,
)
DIFFERING_TRY = replace(EQUAL_TRY, equal=False, differing_calls=3, first_difference="result[17]: 101.25 != 101.5")

Work = Callable[[int, Toggles], Mapping[str, float]]
"""Returns the own time in ms of each span that runs in the cycle of this number."""


def candle_bot(cycle: int, toggles: Toggles) -> dict[str, float]:
    """Take 10 ms, and every twelfth cycle 490 ms, or 170 ms with the switch `t` on."""
    light = {REFRESH: 2.0, ANALYZE: 1.0, ORDERS: 7.0}
    return light if cycle % 12 else light | {FETCH: 60.0, INDICATORS: 20.0, WMA: 80.0 if toggles.switch_t else 400.0}


def steady(cycle_ms: float) -> Work:
    """Return work of `cycle_ms` in every cycle, or half of that with the switch `t` on."""
    return lambda cycle, toggles: {ORDERS: 0.25 * cycle_ms, ANALYZE: (0.25 if toggles.switch_t else 0.75) * cycle_ms}


RUN = (
    RunPart(RunKind.IDLE, "", 3_040_000.0),
    RunPart(RunKind.CYCLES, "", 31_700.0),
    RunPart(RunKind.THREAD, "slow_strategy:retrain", 14_000.0, 2_400.0, "slow_strategy:fit"),
    RunPart(RunKind.START_UP, "", 8_200.0),
    RunPart(RunKind.OTHER, "", 900.0),
)


class FakeProgram:
    """A `CycleSource` whose clock moves only in `advance`."""

    owns_swarm = may_stop = True
    seekable = read_only = False

    def __init__(
        self, work: Work = candle_bot, period_s: float = 5.0, tree: SpanTree = TREE, stride: int = 1, seed: int = 1
    ) -> None:
        """`stride`: one cycle in so many is timed."""
        self.work, self.period_s, self.stride = work, period_s, stride
        loop = Loop("freqtrade", tree, (TRY_SWITCH,))
        self.status = ProgramStatus(
            loop, ProgramState.RUNNING, "freqtrade trade -c config.json", 4242, log_file="/sessions/bot/program.log"
        )
        self.change(tries=(EQUAL_TRY,), run=RUN)
        self.now_ns = START_NS
        self.toggles = BASELINE
        self.cycles: deque[CycleRecord] = deque(maxlen=2_000)
        self.total = 0
        self.tracer = InventedTracer()
        self.kept: list[dict[str, object]] = []
        self._random = np.random.default_rng(seed)

    def change(self, **fields: object) -> None:
        self.status = replace(self.status, **fields)

    def grow(self, span: Span) -> None:
        self.change(loop=replace(self.status.loop, spans=self.status.loop.spans.with_span(span)))

    def advance(self, cycles: int) -> FakeProgram:
        tree = self.status.loop.spans
        for _ in range(cycles):
            self.total += self.stride
            work = self.work(self.total, self.toggles)
            own = np.array([work.get(name, 0.0) for name in tree.names]) * self._random.lognormal(0, 0.03, len(tree))
            whole = np.array([sum(own[tree.index[each]] for each in tree.family(name)) for name in tree.names])
            untimed_ms = 0.01 * float(own.sum())
            wall_ms = whole[0] = float(own.sum()) + untimed_ms
            self.now_ns += max(int(self.period_s * self.stride * 1e9), int(wall_ms * 1e6))
            started_ns = self.now_ns - int(wall_ms * 1e6)
            arrays = (whole > 0).astype(np.int64), whole, own, np.zeros(len(tree))
            self.cycles.append(program_cycle(tree, self.total, started_ns, wall_ms, untimed_ms, self.toggles, *arrays))
        return self

    def snapshot(self) -> SwarmSnapshot:
        snapshot = program_snapshot(
            self.status,
            taken_ns=self.now_ns,
            session="20260921-141320",
            toggles=self.toggles,
            cycles=tuple(self.cycles),
            cycles_total=self.total,
            events=(EventRow(START_NS, Severity.INFO, "probe", "started with Python 3.11.2"),),
        )
        return replace(snapshot, traced=self.tracer.traced(self.cycles))

    def record(self, directory: Path, cycles: int, cycles_a_state: int = 50) -> Session:
        """Run `cycles` more, and write them to the recording of the session in `directory`."""
        directory.mkdir(exist_ok=True)
        session = Session(directory)
        session.program_file.touch()
        session.settings_file.touch()
        recording = SessionRecording(session.recording_file)
        recorder = Recorder(recording, 10**9)
        for first in range(0, cycles, cycles_a_state):
            recorder.take(self.advance(min(cycles_a_state, cycles - first)).snapshot())
        recorder.write()
        recording.close()
        return session

    async def press(self, key: str) -> str:
        return await self.set_toggles(pressed(self.toggles, key))

    async def set_toggles(self, toggles: Toggles) -> str:
        self.toggles = toggles
        return "from the next cycle on"

    async def trace(self) -> SwarmTrace:
        return SwarmTrace(tuple(map(_trace, (max(self.cycles, key=lambda each: each.wall_ms), self.cycles[-1]))))

    async def export_profile(self, directory: Path, seconds: float) -> Path:
        folded = b"main bot.py:1;process freqtradebot.py:247;weighted_average slow_strategy.py:12 400000\n"
        return write_export(directory, self.snapshot(), files_of(folded))

    def keep_experiment(self, values: dict[str, object]) -> None:
        self.kept.append(values)

    async def stop_swarm(self) -> None:
        self.change(state=ProgramState.ENDED, exit_code=0)

    async def close(self) -> None:
        pass


def _trace(record: CycleRecord) -> CycleTrace:
    """Lay the cycle's spans out one after another."""
    intervals, at_ns = [], 0
    for index in record.tree.order[1:]:
        if record.count[index]:
            intervals.append((index, at_ns, at_ns + int(record.inclusive_ms[index] * 1e6)))
            at_ns += int(record.exclusive_ms[index] * 1e6)
    return CycleTrace(record.cycle, 0, 0, int(record.wall_ms * 1e6), tuple(intervals))
