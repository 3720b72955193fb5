"""Describes a source of cycles: its spans, its switches, and which parts of the monitor apply to it.

The swarm is one loop; a program under `tradetui profile` is another. A program chooses its own span names, so they are
untrusted: never use one as markup, SQL or a column name.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Final

from core.model.spans import MEANING, NAMES, PARENT
from core.model.toggles import BASELINE, FIELD_OF_KEY, OwnSwitch, Toggles, differences, in_words, listed

UNTIMED: Final = "untimed"
"""The row that holds the time which no span covers. No span may have this name."""
SPANS_MAX: Final = 256
NAME_CHARACTERS_MAX: Final = 200


def span_name(text: str) -> str:
    """Make a valid span name from untrusted text: printable, not empty, of bounded length, and not `UNTIMED`."""
    name = "".join(c if c.isprintable() else "?" for c in text[: NAME_CHARACTERS_MAX + 1]).strip()
    if len(name) > NAME_CHARACTERS_MAX:
        return f"{name[: NAME_CHARACTERS_MAX - 1]}…"
    return f"{name} (span)" if name == UNTIMED else name or "?"


def function_of(name: str) -> str:
    """Return `FUNCTION` of `MODULE:FUNCTION`, and any other name as it is."""
    module, _, function = name.partition(":")
    return function if function and " " not in name and module else name


def short_names(tree: SpanTree) -> dict[str, str]:
    """Return each span's name without its module, unless another span would then have the same name."""
    names = (*tree.names, UNTIMED)
    uses = Counter(map(function_of, names))
    return {name: function_of(name) if uses[function_of(name)] == 1 else name for name in names}


@dataclass(frozen=True, slots=True)
class Span:
    """One timed part of a cycle."""

    name: str
    parent: str = ""
    """Name of the enclosing span; empty for the root. A function with several callers is listed under one of them."""
    meaning: str = ""
    file: str = ""
    line: int = 0
    overlaps: bool = False
    """True once the span has run concurrently with another that is neither its ancestor nor its descendant. Making it
    faster may then not shorten the cycle."""


@dataclass(frozen=True)
class SpanTree:
    """The spans of a loop, the root first. A span's index selects its element in the arrays of a `CycleRecord`.

    The tree only grows, and an index never changes, so a later tree also describes all earlier records.
    """

    spans: tuple[Span, ...]

    def __post_init__(self) -> None:
        """Raise ValueError unless the spans form one tree with distinct, valid names."""
        if not 0 < len(self.spans) <= SPANS_MAX:
            raise ValueError(f"a loop needs 1 to {SPANS_MAX} spans, not {len(self.spans)}")
        if len(self.index) != len(self.spans) or UNTIMED in self.index or "" in self.index:
            raise ValueError(f"span names must be distinct, and neither empty nor {UNTIMED!r}")
        if self.spans[0].parent or len(self.order) != len(self.spans):
            raise ValueError("every span but the first must be nested in the first")

    def __len__(self) -> int:
        return len(self.spans)

    def __contains__(self, name: object) -> bool:
        return name in self.index

    def __getitem__(self, name: str) -> Span:
        return self.spans[self.index[name]]

    def __reduce__(self) -> str | tuple[type[SpanTree], tuple[tuple[Span, ...]]]:
        """Pickle the swarm's tree by name, so that `is_swarm` still holds, and any other tree without its caches."""
        return "SWARM_SPANS" if self.is_swarm else (SpanTree, (self.spans,))

    def with_span(self, span: Span) -> SpanTree:
        """Return the tree with `span` appended, or in place of the span of the same name.

        Raises ValueError for an unknown parent, a parent that is nested in the span, or more than `SPANS_MAX` spans.
        """
        at = self.index.get(span.name, len(self.spans))
        if self.spans[at : at + 1] == (span,):
            return self
        return SpanTree((*self.spans[:at], span, *self.spans[at + 1 :]))

    @property
    def is_swarm(self) -> bool:
        return self is SWARM_SPANS

    @property
    def root(self) -> str:
        return self.spans[0].name

    @cached_property
    def names(self) -> tuple[str, ...]:
        return tuple(span.name for span in self.spans)

    @cached_property
    def index(self) -> dict[str, int]:
        return {name: at for at, name in enumerate(self.names)}

    @cached_property
    def children(self) -> dict[str, tuple[str, ...]]:
        found: dict[str, list[str]] = {name: [] for name in self.names}
        for span in self.spans[1:]:
            found.get(span.parent, []).append(span.name)
        return {name: tuple(children) for name, children in found.items()}

    @cached_property
    def order(self) -> tuple[int, ...]:
        """The indices in display order: each span is followed by the spans nested in it."""
        return tuple(self.index[name] for name in self.family(self.root))

    @cached_property
    def depths(self) -> tuple[int, ...]:
        return tuple(sum(1 for _ in self.ancestors(name)) for name in self.names)

    def ancestors(self, name: str) -> Iterator[str]:
        """Yield the spans in which `name` is nested, the innermost first."""
        while name := self[name].parent:
            yield name

    def family(self, name: str) -> tuple[str, ...]:
        """Return `name` and every span nested in it, in display order."""
        found, waiting = [], [name]
        while waiting:
            found.append(waiting.pop())
            waiting += reversed(self.children.get(found[-1], ()))
        return tuple(found)


SWARM_SPANS: Final = SpanTree(tuple(Span(name, PARENT.get(name, ""), MEANING[name]) for name in NAMES))


@dataclass(frozen=True, slots=True)
class Loop:
    """Describes the loop that is being profiled (the swarm's or a user program's): its spans and toggles."""

    name: str
    """A short label, such as `freqtrade` or `bot.py`."""
    spans: SpanTree
    switches: tuple[OwnSwitch, ...] = ()
    """The user's own switches, on the keys t to w."""
    is_swarm: bool = False
    """True if the loop has nodes, consensus, orders, faults and the built-in toggles."""

    @property
    def keys(self) -> tuple[str, ...]:
        """The keyboard keys of this loop's toggles, excluding the keys that select presets."""
        return (*(FIELD_OF_KEY if self.is_swarm else ()), *(switch.key for switch in self.switches))

    @property
    def noun(self) -> str:
        return "swarm" if self.is_swarm else "program"

    def in_words(self, toggles: Toggles) -> str:
        """Describe `toggles` in words, mentioning only the toggles that this loop has."""
        if self.is_swarm:
            return in_words(toggles, self.switches)
        changed = differences(toggles, BASELINE, self.switches)
        return listed(changed) if changed else "the original code"


_SWARM: Final = Loop("swarm", SWARM_SPANS, is_swarm=True)


def swarm_loop(switches: tuple[OwnSwitch, ...] = ()) -> Loop:
    return replace(_SWARM, switches=switches) if switches else _SWARM
