"""Folded stacks: one line per sampled stack, with its frames joined by `;`, outermost first, then its self time in µs.

The format is Brendan Gregg's (FlameGraph, `stackcollapse`), which flame graph tools read.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from functools import cache
from pathlib import PurePath

import msgspec

HTML_FILE = "profile.html"
SESSION_FILE = "profile.pyisession"
FOLDED_FILE = "profile.folded"
"""The name under which a rendered profile has its folded stacks. They serve comparisons, and are not exported."""
FRAMES_MAX = 200
SEPARATOR = "\x00"
ATTRIBUTES = "\x01"
_CLASS_ATTRIBUTE = "c"
LOOP_FILE = "asyncio/runners.py"
"""The file of the innermost Python function while uvloop waits for events."""


class Level(StrEnum):
    """The kinds of frames that the profile of a cycle adds to the sampled ones. The value stands in for a file."""

    CYCLE = "swarm"
    STAGE = "stage"
    PROCESS = "process"
    GROUP = "group"
    LEAF = "no code"

    def frame(self, name: str) -> str:
        """Return a pyinstrument frame identifier. pyinstrument would collapse one whose file is in angle brackets."""
        return SEPARATOR.join((name, self.value, "0"))


_LEVELS = frozenset[str](Level)


@dataclass(frozen=True, slots=True)
class FlameFrame:
    """A frame of a flame graph. `total_us` includes its callees, and `self_us` does not."""

    name: str
    total_us: int
    self_us: int
    below: tuple[FlameFrame, ...] = ()
    """The callees, largest total time first."""


def frame_file(identifier: str) -> str:
    """Return the path in a pyinstrument frame identifier."""
    return identifier.partition(SEPARATOR)[2].partition(SEPARATOR)[0]


def with_class(identifier: str) -> str:
    """Return a frame identifier whose function is `Class.method`, if pyinstrument recorded the class.

    This is for display. The class is that of the instance, so it would split an inherited method in folded stacks.
    """
    location, *attributes = identifier.split(ATTRIBUTES)
    for attribute in attributes:
        if attribute.startswith(_CLASS_ATTRIBUTE):
            return f"{attribute.removeprefix(_CLASS_ATTRIBUTE)}.{location}"
    return location


def frame_name(identifier: str) -> str:
    """Shorten a pyinstrument frame identifier (function, path and line) to the form `judge trader.py:120`."""
    function, file, line = (*identifier.partition(ATTRIBUTES)[0].split(SEPARATOR), "", "")[:3]
    is_source = file and not file.startswith("<") and file not in _LEVELS
    place = f"{PurePath(file).name}:{line}" if is_source else ""
    return f"{function} {place}".strip().replace(";", ",")


def fold(records: Sequence[tuple[Sequence[str], float]]) -> bytes:
    """Convert pyinstrument's `frame_records` (frame identifiers, outermost first, and seconds) to folded stacks."""
    counts: Counter[str] = Counter()
    name_of = cache(frame_name)
    for stack, seconds in records:
        counts[";".join(name_of(frame) for frame in stack[:FRAMES_MAX])] += round(seconds * 1e6)
    return "".join(f"{stack} {us}\n" for stack, us in sorted(counts.items()) if us > 0).encode()


def stacks(folded: bytes) -> list[tuple[list[str], int]]:
    """Parse folded stacks into (frames, µs) pairs. Raises ValueError for a malformed line."""
    found = []
    for number, line in enumerate(folded.decode(errors="replace").splitlines(), 1):
        stack, _, us = line.rpartition(" ")
        if not stack or not us.isdecimal():
            raise ValueError(f"line {number} is not a folded stack: {line[:80]!r}")
        found.append((stack.split(";"), int(us)))
    return found


def self_times_us(folded: bytes) -> dict[str, int]:
    found: Counter[str] = Counter()
    for stack, us in stacks(folded):
        found[stack[-1]] += us
    return dict(found)


def flame(folded: bytes) -> FlameFrame:
    """Build the flame graph's tree, whose root is named `all`. Raises ValueError for malformed stacks."""
    return _grown("all", stacks(folded), 0)


class _Session(msgspec.Struct):
    """The part of pyinstrument's session that is read here."""

    frame_records: list[tuple[list[str], float]]


def flame_of_session(session_json: bytes) -> FlameFrame:
    """Build the flame graph's tree from a `profile.pyisession`, which also has the methods' classes.

    The root is the frame of a swarm's cycle, or else is named `all`. Raises ValueError for a malformed session.
    """
    try:
        records = msgspec.json.decode(session_json, type=_Session).frame_records
    except msgspec.DecodeError as error:
        raise ValueError(f"cannot read the profile's samples: {error}") from None
    tree = flame(fold([([with_class(frame) for frame in stack], seconds) for stack, seconds in records]))
    is_of_swarm = all(frame_file(stack[0]) == Level.CYCLE for stack, _ in records if stack)
    return tree.below[0] if is_of_swarm and len(tree.below) == 1 else tree


def _grown(name: str, rows: list[tuple[list[str], int]], depth: int) -> FlameFrame:
    groups: dict[str, list[tuple[list[str], int]]] = {}
    self_us = 0
    for stack, us in rows:
        if len(stack) == depth:
            self_us += us
        else:
            groups.setdefault(stack[depth], []).append((stack, us))
    below = [_grown(each, group, depth + 1) for each, group in groups.items()]
    below.sort(key=lambda frame: (-frame.total_us, frame.name))
    return FlameFrame(name, self_us + sum(frame.total_us for frame in below), self_us, tuple(below))
