"""Where the samples put the time that no stage covers."""

from __future__ import annotations

from core.observe.program.explanations import untimed_sentence
from core.observe.program.messages import Frame, Samples, Stack
from core.observe.program.samples import SampleTotals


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
