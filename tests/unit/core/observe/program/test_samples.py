"""How the samples divide the stages, and the time that no stage covers."""

from __future__ import annotations

import numpy as np

from core.model.loop import Span, SpanTree
from core.model.records import program_cycle
from core.model.toggles import BASELINE
from core.observe.program.cycles import MEANING_OF_ROLE
from core.observe.program.explanations import untimed_sentence
from core.observe.program.messages import Frame, Samples, Stack
from core.observe.program.samples import SampleTotals, scaled_to_stages
from core.timing.probe.agent.spans import Role


def sentence(times_ns: dict[str, int], *stages: str) -> str:
    totals = SampleTotals()
    for path, ns in times_ns.items():
        frames = tuple(Frame(name, "bot.py", 1, "own", True) for name in path.split())
        totals.add(Samples((Stack(True, frames, 1, ns, ns),), 1, ns))
    return untimed_sentence(totals.outside_stages(stages), totals.inside.total())


def test_untimed_time_is_attributed_to_what_the_cycle_called() -> None:
    times_ns = {"step <listcomp> result wait": 60, "step": 25, "step <listcomp>": 10, "step log": 5, "step retry a": 99}
    assert sentence(times_ns, "step", "a") == (
        "Samples of the untimed time: 60 % in result; "
        "35 % in the cycle's own lines and compiled calls, such as time.sleep."
    )


def test_little_untimed_time_needs_no_explanation() -> None:
    assert sentence({"step a": 95, "step": 5}, "a") == ""
    assert sentence({}) == ""


def scaled(sampled_ns: dict[str, int], own_ms: dict[str, int], role: Role = Role.FOUND, removed: str = ""):
    """Scale samples to a cycle of 100 ms, in which the stages of `own_ms` are called by `step`."""
    tree = SpanTree((Span("step"), *(Span(name, "step", MEANING_OF_ROLE[role]) for name in own_ms)))
    times_ms = np.array([0.0, *own_ms.values()])
    cycle = program_cycle(tree, 1, 0, 100.0, 100.0 - times_ms.sum(), BASELINE, *[times_ms] * 4)
    stacks = {tuple(Frame(name, "bot.py", 1) for name in path.split()): ns for path, ns in sampled_ns.items()}
    found = scaled_to_stages(stacks, [cycle], tree, removed.split())
    return {" ".join(frame.name for frame in frames): ns for frames, ns in found.items()}


def test_the_timers_give_each_stage_its_share_and_the_samples_divide_it() -> None:
    sampled_ns = {"step spot get": 30, "step spot parse": 10, "step perp get": 60}
    assert scaled(sampled_ns, {"spot": 80, "perp": 0, "job": 15}) == {
        "step spot get": 60,
        "step spot parse": 20,
        "step job": 15,
        "step": 5,
    }


def test_samples_keep_the_time_of_a_block_that_they_cannot_see_or_of_a_function_that_is_no_longer_timed() -> None:
    sampled_ns = {"step get": 75, "step parse": 25}
    assert scaled(sampled_ns, {"block": 100}, Role.MARKED) == sampled_ns
    assert scaled(sampled_ns, {"get": 0}, removed="get") == sampled_ns
    assert scaled({"step spot get": 99, "step spot": 1}, {"spot": 100, "get": 0}, removed="get")["step spot get"] == 99
    assert scaled({"step spot get": 100}, {"spot": 98, "get": 2}, removed="get") == {"step spot get": 100}
