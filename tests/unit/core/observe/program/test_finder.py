"""The finder's rules, on made-up samples."""

from __future__ import annotations

import numpy as np
import pytest

from core.observe.program.finder import STAGES_MAX, Finder
from core.observe.program.messages import Cycle, Cycles, Decoder, Frame, Samples, Span, Stack

MS = 1_000_000


def frame(name: str) -> Frame:
    """The part before the dot gives the origin, and a name that starts with `<` cannot be timed."""
    origins = {"lib": "library", "pandas": "library", "fw": "framework", "std": "stdlib"}
    return Frame(name, "bot.py", 1, origins.get(name.partition(".")[0], "own"), not name.startswith("<"))


def samples(counts: dict[str, int], inside: bool = True) -> Samples:
    stacks = [Stack(inside, tuple(map(frame, path.split())), n, n * MS, n * MS) for path, n in counts.items()]
    return Samples(tuple(stacks), sum(counts.values()), sum(counts.values()) * MS)


def cycles(wall_ns: int, *calls: tuple[int, int]) -> Cycles:
    """Return one cycle with calls of (span, ns)."""
    rows = np.array([[span, -1, 1, 0, ns] for span, ns in calls], np.int64).reshape(-1, 5)
    return Cycles((Cycle(1, 0, 0, wall_ns, 0, None, None, False, rows, rows[:0]),), 1)


def program(*spans: Span) -> Decoder:
    decoder = Decoder()
    decoder.spans = {span.id: span for span in spans}
    return decoder


def named(finder: Finder, kind: str = "time", now_s: float = 0.0) -> set[str]:
    return {name for command in finder.commands(now_s) if command["type"] == kind for name in command["names"]}


@pytest.mark.parametrize(
    ("counts", "stages"),
    [
        pytest.param({"step a": 900, "step b": 91, "step c": 9}, "a b", id="small"),
        pytest.param({"step": 5, "step a": 1}, "", id="one sample"),
        pytest.param({"step a b c d": 50, "step e": 50}, "a d e", id="forwarding chain"),
        pytest.param({"step a b c": 30, "step a b d": 30, "step": 40}, "a b c d", id="fork"),
        pytest.param({"step a spin": 50, "step b spin": 50}, "a b", id="shared helper"),
        pytest.param({"step a get": 20, "step b get": 20, "step a": 30, "step b": 30}, "a b get", id="shared stage"),
        pytest.param({"step <lambda> a": 50, "step <listcomp>": 50}, "a", id="closures"),
        pytest.param({"step a lib.get lib.inner": 50, "step a": 50}, "a", id="library below the user's function"),
        pytest.param({"step pandas.apply pandas.inner": 50, "step": 50}, "pandas.apply", id="library below the cycle"),
        pytest.param({"step fw.a lib.get": 50, "step fw.a pandas.min": 50}, "fw.a lib.get", id="below the framework"),
        pytest.param({"step fw.a fw.b mine": 90, "step fw.c": 10, "step fw.d": 30}, "mine fw.d", id="framework"),
        pytest.param({"step A.__len__": 50, "step A.__call__": 50}, "A.__call__", id="operators"),
        pytest.param({"step std.open std.send": 50, "step a std.loads": 50}, "std.open a", id="standard library"),
        pytest.param({"step fw.a std.deepcopy": 50, "step fw.a": 50}, "fw.a", id="standard library below a framework"),
        pytest.param({"step lib.Model.__call__": 50, "step lib.A.__init__": 50}, "lib.Model.__call__", id="a model"),
        pytest.param({"step lib.apply callback": 100}, "callback", id="callback"),
        pytest.param({"step a a a": 100}, "a", id="recursion"),
    ],
)
def test_which_functions_become_stages(counts: dict[str, int], stages: str) -> None:
    finder = Finder(program())
    finder.take(samples(counts))
    assert named(finder) == set(stages.split())
    assert named(finder, now_s=1.0) == set()


def test_one_sample_is_enough_while_much_time_is_untimed() -> None:
    finder = Finder(program())
    finder.take(cycles(MS))
    finder.take(samples({"step": 999, "step a b": 1}))
    assert named(finder) == {"a"}


def test_a_helper_is_dropped_once_it_turns_out_to_be_shared() -> None:
    finder = Finder(program(Span(1, "spin", "found", "timed")))
    finder.take(samples({"step a spin": 50}))
    assert named(finder, "untime") == set()
    finder.take(samples({"step b spin": 50}))
    assert named(finder, "untime", now_s=1.0) == {"spin"}


def test_the_number_of_stages_is_limited_and_the_largest_come_first() -> None:
    finder = Finder(program())
    finder.take(samples({f"step f{i}": 1_000 + i for i in range(45)}))
    assert named(finder) == {f"f{i}" for i in range(45 - STAGES_MAX, 45)}


def test_a_stage_that_grows_after_hours_is_found_within_minutes() -> None:
    finder = Finder(program())
    for _ in range(600):
        finder.take(samples({"step a": 60_000}))
    for _ in range(2):
        finder.take(samples({"step a": 54_000, "step b": 6_000}))
    assert named(finder) == {"a", "b"}


@pytest.mark.parametrize("finder", [Finder(program(), stages=False), Finder(program(Span(1, "x", "marked", "timed")))])
def test_nothing_is_added_to_stages_that_the_user_chose(finder: Finder) -> None:
    finder.take(samples({"step a": 100}))
    assert finder.commands(0.0) == []


def test_only_found_stages_of_many_short_calls_are_dropped() -> None:
    roles = ("found", "named", "found")
    finder = Finder(program(*(Span(i, f"f{i}", role, "timed") for i, role in enumerate(roles))))
    finder.take(cycles(10 * MS, *[(0, 500), (1, 500), (2, 20_000)] * 300))
    assert named(finder, "untime") == {"f0"}


@pytest.mark.parametrize(("timed_ms", "expected_s"), [(5, [0, 3, 8, 17, 34]), (10, [])])
def test_fine_sampling_is_repeated_ever_less_often_while_time_is_untimed(timed_ms: int, expected_s: list[int]) -> None:
    finder = Finder(program(Span(1, "a", "found", "timed")))
    finder.take(cycles(10 * MS, (1, timed_ms * MS)))
    assert [second for second in range(60) if finder.commands(second)] == expected_s


def test_nothing_is_requested_while_a_known_cycle_has_yet_to_begin() -> None:
    finder = Finder(program(Span(0, "step", "cycle", "timed")))
    finder.take(samples({"main load": 100}, False))
    assert finder.commands(0.0) + finder.commands(5.0) == []
