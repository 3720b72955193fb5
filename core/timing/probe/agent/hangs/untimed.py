"""Tells from a stack and its source whether a thread or task outside timed cycles is at work, or waits for its turn.

A first pass that never ends cannot be chosen as the cycle, because it does not repeat. A bot that sleeps for an hour
looks just as still, but it is at a pause of its loop.
"""

from __future__ import annotations

import re
from enum import IntEnum

from ..hooks import original_of
from ..loops import LoopSource, loops_around
from ..rewriting import line_of
from ..stacks import Frame

_HOST_FUNCTION = r"(?i)<module>|_*(main|run|start|serve|listen|idle|pause|throttle)(_forever|_bot)?$"
_PAUSE_FUNCTION = r"(?i)sleep|(until|for)_?next|next_?(bar|candle|tick)|market_?open"
_ENDLESS_LOOP = r"(?i)\s*(async for|while (True|1)\b|while .*(running|stop|shutdown|alive))"
_LOOP_EXIT = r"(^|:)\s*(return|break)\b"


class Work(IntEnum):
    """What a thread or task is doing. The higher the value, the surer it is that this should end soon."""

    IDLE = 0
    PAUSE = 1
    """It is at the pause of a loop that has other work too."""
    CALL = 2
    CALLBACK = 3
    """It blocks an event loop."""
    PASS = 4
    """It is in a loop that has a pause, but not at that pause."""


def work_of(own: list[Frame], blocks_event_loop: bool) -> tuple[Work, Frame, int]:
    """Classify the user's frames of a stack, innermost first; there must be at least one.

    Also return the frame whose line stays the same while the work lasts, and the first line of its loop, or 0.
    """
    frame, loop = _main_loop(own)
    if loop is not None and frame.f_lineno in loop.pause_lines:
        return Work.PAUSE if loop.calls else Work.IDLE, frame, 0
    if loop is not None and loop.pauses:
        return Work.PASS, frame, loop.lines[0]
    if blocks_event_loop:
        return Work.CALLBACK, own[-1], 0
    function = own[0].f_code.co_name
    if is_asleep(own[0]) or re.match(_HOST_FUNCTION, function) or re.search(_PAUSE_FUNCTION, function):
        return Work.IDLE, frame, 0
    return Work.CALL, own[min(1, len(own) - 1)], 0


def is_asleep(frame: Frame) -> bool:
    return "sleep(" in line_of(original_of(frame.f_code), frame.f_lineno or 0)


def is_in_while_loop(frame: Frame) -> bool:
    code = original_of(frame.f_code)
    headers = (line_of(code, loop.lines[0]) for loop in loops_around(code, frame.f_lineno or 0))
    return any(header.lstrip().startswith("while") for header in headers)


def _main_loop(own: list[Frame]) -> tuple[Frame, LoopSource | None]:
    """Return the loop that paces a stack, with its frame: the outermost one with a pause, unless that only restarts."""
    found: tuple[Frame, LoopSource | None] = (own[-1], None)
    for frame in reversed(own):
        for loop in loops_around(original_of(frame.f_code), frame.f_lineno or 0):
            if loop.pauses and (found[1] is None or frame is found[0] or _is_endless(frame, loop)):
                found = frame, loop
        if found[0] is frame and found[1] is not None and frame.f_lineno in found[1].pause_lines:
            break
    return found


def _is_endless(frame: Frame, loop: LoopSource) -> bool:
    """Return whether a loop is meant to run for good, unlike one that retries or polls."""
    lines = [line_of(original_of(frame.f_code), line) for line in loop.lines]
    has_exit = any(re.search(_LOOP_EXIT, line) for line in lines)
    return bool(loop.calls and re.match(_ENDLESS_LOOP, lines[0])) and not has_exit
