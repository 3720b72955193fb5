"""The probe and the finder together, on loops whose split of time is known."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from core.observe.program.finder import Finder
from core.observe.program.messages import Message, Progress
from core.observe.program.wire import Config, Program
from tests.support.profiling import known_split
from tests.support.profiling.probed import PYTHON, Probed, started, write

pytestmark = pytest.mark.slow

SOURCE = Path(known_split.__file__).read_text(encoding="utf-8")
STAGES = {
    "direct": ("do_fetch", "do_indicators", "do_risk", "do_rebalance"),
    "plain": ("do_fetch", "do_indicators", "do_risk", "do_orders"),
    "rare": ("do_fetch", "do_risk", "do_rebalance"),
    "tasks": ("async_fetch", "do_indicators", "do_risk", "async_send"),
    "threads": ("do_fetch", "do_indicators", "do_risk", "do_orders"),
}


@contextmanager
def finding(
    folder: Path, source: str, config: Config, arguments: Sequence[str] = ()
) -> Iterator[tuple[Probed, Finder]]:
    with started(folder, source, config, [PYTHON, "bot.py", *arguments]) as probed:
        probed.until(lambda: probed.programs)
        finder = Finder(probed.program)

        def on_message(program: Program, message: Message) -> None:
            finder.take(message)
            for command in finder.commands(time.monotonic()):
                program.send(command)

        for message in probed.messages:
            on_message(probed.program, message)
        probed.on_message = on_message
        yield probed, finder


def timed(probed: Probed) -> set[str]:
    return {name.partition(":")[2] for name, span in probed.spans.items() if span.state == "timed"}


def measured_shares(probed: Probed) -> dict[str, float]:
    """Return each function's time as a part of the cycles in which it was timed."""
    shares = {}
    for name, span in probed.spans.items():
        cycles = [cycle for cycle in probed.cycles if cycle.number >= span.first_cycle]
        rows = [row for cycle in cycles for row in cycle.intervals.tolist()]
        total_ns = sum(end - start for index, _, _, start, end in rows if index == span.id)
        shares[name.partition(":")[2]] = total_ns / max(sum(cycle.wall_ns for cycle in cycles), 1)
    return shares


@pytest.mark.parametrize("kind", ["plain", "rare", "tasks", "threads"])
def test_stages_are_found_by_sampling_and_their_shared_helper_is_not(tmp_path: Path, kind: str) -> None:
    with finding(tmp_path, SOURCE, Config(cycles=(f"bot:{kind}",)), [kind, "120"]) as (probed, _):
        probed.until(lambda: timed(probed) >= set(STAGES[kind]))
        edges = {f">{name}" for name in STAGES[kind]}
        probed.until(lambda: any(probed.calls(cycle).keys() >= edges for cycle in probed.cycles[-30:]))
        probed.until(lambda: "compute" not in timed(probed))


def test_a_program_of_one_cycle_has_its_stages(tmp_path: Path) -> None:
    source = """
        import os.path
        def helper(): pass
        class Feed:
            def read(self): helper()
        class Bot:
            def __init__(self): self.feed, self.rules = Feed(), [enter, leave]
            def step(self):
                self.feed.read()
                self.decide()
                os.path.join("a", "b")
                helper()
            def decide(self):
                for rule in self.rules: rule()
                helper()
        def enter(): pass
        def leave(): pass
        Bot().step()
    """
    with started(tmp_path, source, Config(cycles=("bot:Bot.step",))) as probed:
        (cycle,) = probed.finish().cycles
    assert probed.calls(cycle).keys() == {">Feed.read", ">Bot.decide", "Bot.decide>enter", "Bot.decide>leave"}


def test_a_short_computation_between_long_waits_is_found(tmp_path: Path) -> None:
    """The probe's own thread gets the interpreter lock only after such a computation."""
    source = """
        import time
        def hidden(): sum(range(50_000))
        def step(): globals()["hidden"](); time.sleep(0.005)
        while True: step()
    """
    with finding(tmp_path, source, Config(cycles=("bot:step",))) as (probed, _):
        probed.until(lambda: probed.cycles and probed.calls(probed.cycles[-1]) == {">hidden": 1})


def test_the_probe_times_the_callees_that_it_sees_without_waiting_for_the_finder(tmp_path: Path) -> None:
    source = """
        import time
        def hidden(): time.sleep(0.01)
        def step(): globals()["hidden"]()
        while True: step()
    """
    with started(tmp_path, source, Config(cycles=("bot:step",))) as probed:
        probed.until(lambda: probed.cycles and probed.calls(probed.cycles[-1]) == {">hidden": 1})


def test_the_nested_stages_of_a_small_program_are_timed_from_their_first_call(tmp_path: Path) -> None:
    source = """
        def spin(): pass
        def helper(): spin()
        def average(): helper()
        def indicator(): average()
        def analyse(): indicator()
        def poll(): helper()
        def step(): poll(); analyse()
        step()
    """
    with started(tmp_path, source, Config(cycles=("bot:step",))) as probed:
        (cycle,) = probed.finish().cycles
    assert probed.calls(cycle) == {">poll": 1, ">analyse": 1, "analyse>indicator": 1, "indicator>average": 1}


def test_a_library_outside_site_packages_is_not_the_users_code(tmp_path: Path) -> None:
    (tmp_path / "libraries" / "exchange-1.0.dist-info").mkdir(parents=True)
    write(tmp_path / "libraries", exchange="def fetch(): input()")
    write(tmp_path, signals="import exchange\ndef score(): exchange.fetch()")
    source = "import sys\nsys.path.insert(0, 'libraries')\nimport signals\ndef step(): signals.score()\nstep()"
    with started(tmp_path, source, Config(cycles=("bot:step",))) as probed:
        probed.until(lambda: probed.programs and "exchange:fetch" in [frame.name for frame in probed.program.frames])
        origins = {frame.name: frame.origin for frame in probed.program.frames}
    assert (origins["signals:score"], origins["exchange:fetch"]) == ("own", "library")


def test_a_call_of_the_standard_library_is_a_stage_and_the_probes_own_calls_are_not_counted(tmp_path: Path) -> None:
    source = """
        import json
        prices = [{"price": k / 7} for k in range(2_000)]
        def step(): json.dumps(prices, indent=1)
        while True: step()
    """
    with finding(tmp_path, source, Config(cycles=("bot:step",))) as (probed, _):
        probed.until(lambda: sum(probed.calls(cycle) == {">dumps": 1} for cycle in probed.cycles) > 30)
        assert not any(each.background for each in probed.of(Progress))


def test_a_worker_that_the_cycle_waits_for_is_timed_as_background(tmp_path: Path) -> None:
    source = """
        import queue, threading, time
        jobs = queue.Queue()
        def score(): time.sleep(0.005)
        def worker():
            while jobs.get():
                score()
                jobs.task_done()
        def step():
            jobs.put(1)
            jobs.join()
        threading.Thread(target=worker).start()
        while True: step()
    """
    with finding(tmp_path, source, Config(cycles=("bot:step",))) as (probed, _):
        probed.until(lambda: any(message.background for message in probed.of(Progress)))
        assert timed(probed) == {"step", "score"}


@pytest.mark.parametrize(("kind", "seconds"), [("direct", 5), ("plain", 5), ("rare", 8), ("tasks", 5), ("threads", 5)])
@pytest.mark.ci_cases("direct-5")
def test_every_stage_above_5_percent_is_found_within_3_points(tmp_path: Path, kind: str, seconds: float) -> None:
    """Each run is long enough that a preemption between the probe's clock and the program's own is a small part."""
    with finding(tmp_path, SOURCE, Config(cycles=(f"bot:{kind}",)), [kind, str(seconds)]) as (probed, _):
        probed.finish()
    true_s: Counter[str] = Counter()
    for cycle in json.loads(probed.stdout):
        true_s.update(cycle)
    total_s = true_s.pop("cycle")
    true = {name: each / total_s for name, each in true_s.items() if each > 0.05 * total_s}
    measured = measured_shares(probed)
    print({name: (round(share, 3), round(measured.get(name, 0), 3)) for name, share in true.items()})
    assert len(true) >= 2
    if kind == "direct":
        assert {span.first_cycle for span in probed.spans.values()} == {probed.spans["bot:direct"].first_cycle}
    assert {name: measured.get(name) for name in true} == pytest.approx(true, abs=0.03)
