"""The marks of a program that is not being profiled."""

from __future__ import annotations

import inspect

import pytest

from core.timing.probe import agent, probe


def test_marks_leave_functions_and_exceptions_alone() -> None:
    assert probe.span("signals")(len) is probe.cycle()(len) is len
    with pytest.raises(KeyError), probe.cycle(), probe.span("signals"):
        raise KeyError


def test_a_switch_is_off() -> None:
    fast = probe.switch("fast")
    assert (fast.name, bool(fast)) == ("fast", False)


@pytest.mark.parametrize("mark", [probe.span, probe.cycle, agent.span, agent.cycle])
def test_a_decorator_without_parentheses_is_refused(mark) -> None:
    with pytest.raises(TypeError, match="expected a name"):
        mark(len)


@pytest.mark.parametrize("name", probe.__all__)
def test_the_working_marks_take_the_same_arguments(name: str) -> None:
    assert inspect.signature(getattr(agent, name)) == inspect.signature(getattr(probe, name))
