"""The last change of toggles, and how far its measurement has come."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

from core.model.conditions import Condition
from core.model.toggles import Toggles, changed_keys
from core.observe.analysis.results.measures import Gain
from core.observe.analysis.verdict.links import LinkChange
from core.observe.analysis.verdict.means import Timing

WARM_UP_CYCLES: Final = 3
"""The first cycles after a change are dropped, because they pay for the switch."""
EARLY_CYCLES: Final = 3
"""Fewest cycles after the warm-up that each side of a change needs for a verdict."""
CYCLES_NEEDED: Final = 30
"""Until a change has this many cycles, an unclear verdict is provisional."""
CYCLES_KEPT: Final = 480
"""At most this many cycles before a change enter the comparison."""
CYCLES_FINAL: Final = 240
"""The verdict no longer changes once it has this many cycles after the change."""
SAME_LOAD_RATIO: Final = 1.3
"""Two mean times of one setting that differ by a larger factor were not measured under the same load."""


class Context(NamedTuple):
    """What affects the cycles besides the toggles. Each context has its own results."""

    condition: Condition = Condition.NONE
    disturbances: tuple[str, ...] = ()


UNDISTURBED: Final = Context()


@dataclass(frozen=True, slots=True)
class Change:
    """The last change of toggles, by a key or in an experiment, and what is known of its effect."""

    before: Toggles
    after: Toggles
    keys: tuple[str, ...]
    before_cycles: int
    """Number of cycles kept from the run before the change, at most `CYCLES_KEPT`."""
    measured_cycles: int
    ended: str = ""
    """What ended the comparison, such as `the lead changed`. Empty while it continues."""
    gain: Gain | None = None
    """The verdict. In `Results` it is the table's, which may come from an earlier, better comparison."""
    context: Context = UNDISTURBED
    started_ns: int = 0
    is_experiment: bool = False
    links: LinkChange | None = None
    """The figures of the links, which a monitor adds from the nodes' status."""
    passed_over: Toggles | None = None
    """The setting just before the last key, if it ran too briefly to compare with, so `before` is an earlier one."""
    undone: Toggles | None = None
    """A setting that ran after this change, too briefly to be measured, before a key brought `after` back."""

    @classmethod
    def between(cls, before: Toggles, after: Toggles, context: Context, started_ns: int) -> Change:
        """Return a change that has no measurement yet."""
        keys = changed_keys(before, after)
        return cls(before, after, keys, before_cycles=0, measured_cycles=0, context=context, started_ns=started_ns)

    @property
    def is_measuring(self) -> bool:
        """Whether the cycles after the change are still too few for a full comparison."""
        return not self.ended and self.measured_cycles < CYCLES_NEEDED

    @property
    def awaits_interval(self) -> bool:
        """Whether further cycles will give a first interval. They cannot make up for too few before the change."""
        has_interval = self.gain is not None and self.gain.interval is not None
        return not has_interval and self.is_measuring and self.before_cycles >= EARLY_CYCLES

    @property
    def has_own_gain(self) -> bool:
        """Whether the gain comes from the cycles around this change, and not from another comparison of its sides."""
        return self.gain is not None and self.gain.started_ns == self.started_ns

    @property
    def cycle_time(self) -> Timing | None:
        return None if self.gain is None else self.gain.cycle_time
