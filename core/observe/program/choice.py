"""Chooses the cycle of a program for which no flag, recipe or mark names one. It does no I/O.

The best candidate is the outermost function or loop that repeats and contains most of the work. A choice is replaced
only for a clear reason, because the figures then start again.
"""

from __future__ import annotations

from collections.abc import Hashable
from dataclasses import dataclass
from typing import Final, Generic, TypeVar

from core.model.loop import span_name
from core.model.program import CycleCandidate
from core.observe.program.messages import Candidate, Candidates
from core.timing.probe.agent.candidates import WAITING_WEIGHT

SETTLE_S: Final = 0.1
OUTER_WAIT_S: Final = 3.0
"""How long to wait for a loop around the best candidate to repeat too."""
PASS_S_MAX: Final = 30.0
"""Longer passes are more likely those of a loop that reconnects than those of the bot."""
SIMILAR: Final = 0.8
TAKEOVER: Final = 2.0
SILENCE_S: Final = (1.5, 30.0)
"""A candidate has stopped once it has been silent for as long as it was active, within these bounds."""
OPTIONS_MAX: Final = 500
LISTED_MAX: Final = 12

Process = TypeVar("Process", bound=Hashable)


@dataclass(slots=True, eq=False)
class Option(Generic[Process]):
    """A candidate in one process, with the times at which it was seen to run."""

    process: Process
    row: Candidate
    first_s: float
    last_s: float
    longest_gap_s: float = 0.0
    share: float = 0.0
    is_closed: bool = False

    def note_activity(self, now_s: float) -> None:
        self.longest_gap_s, self.last_s = max(self.longest_gap_s, now_s - self.last_s), now_s

    def has_stopped(self, now_s: float) -> bool:
        patience_s = min(max(self.last_s - self.first_s, SILENCE_S[0]), SILENCE_S[1])
        return now_s - self.last_s > max(patience_s, 3 * self.longest_gap_s)

    @property
    def is_short(self) -> bool:
        return self.row.work_ns < 1e9 * PASS_S_MAX * (self.row.calls - 1)

    def encloses(self, other: Option[Process]) -> bool:
        return self.process == other.process and self.row.name in other.row.above


class Chooser(Generic[Process]):
    def __init__(self, wanted: str = "") -> None:
        self.wanted = wanted
        """The name that the user has chosen, if any."""
        self.current: Option[Process] | None = None
        self.refused: set[str] = set()
        """The names that are never chosen automatically."""
        self._options: dict[tuple[Process, str], Option[Process]] = {}

    def take(self, process: Process, message: Candidates, now_s: float) -> None:
        passes = {row.drives: row.calls for row in message.rows}
        for row in message.rows:
            row.calls = max(row.calls, passes.get(row.name, 0))
            option = self._options.setdefault((process, row.name), Option(process, row, now_s, now_s))
            if (row.weight, row.calls) != (option.row.weight, option.row.calls):
                option.note_activity(now_s)
            option.row, option.share = row, min(row.work_ns / max(message.sampled_ns, 1), 1.0)
        if len(self._options) > OPTIONS_MAX:
            self._options = dict(sorted(self._options.items(), key=lambda item: -item[1].last_s)[: OPTIONS_MAX // 2])

    def close(self, process: Process) -> None:
        for option in self._options.values():
            option.is_closed |= option.process == process

    def decide(self, now_s: float) -> Option[Process] | None:
        """Return the option that becomes the cycle now; None to leave things as they are."""
        current, best = self.current, None
        alive = [each for each in self._options.values() if not each.is_closed]
        name = self.wanted or (current.row.name if current else "")
        if current is None or current.is_closed or current.row.name != name or self.wanted in self.refused:
            self.refused.discard(self.wanted)
            best = next((each for each in alive if each.row.name == name and each.row.calls), None)
        if best is None and not self.wanted:
            best = self._best([each for each in alive if not each.has_stopped(now_s)], now_s)
            if best and current and not (_replaces(best, current, now_s) or self._hands_work_to(best, current)):
                best = None
        self.current = best or current
        return best

    def _best(self, active: list[Option[Process]], now_s: float) -> Option[Process] | None:
        active = [each for each in active if not each.row.drives and each.row.name not in self.refused]
        pool = [each for each in active if each.row.calls > 1 and self.refused.isdisjoint(each.row.above)]
        pool = [each for each in pool if each.row.is_own] or pool
        pool = [each for each in pool if each.is_short] or pool
        pool = [each for each in pool if not any(other.encloses(each) for other in pool)] or pool
        pool = [each for each in pool if each.row.weight >= SIMILAR * max(other.row.weight for other in pool)]
        # A pass that hands its work to tasks or threads is not on their stacks, but it is called less often.
        best = min(pool, key=lambda each: (self._working_calls(each), -each.row.weight), default=None)
        if best is None:
            return None
        loops = (each for each in self._options.values() if "@" in each.row.name and each.encloses(best))
        may_be_inner = any(each.row.calls < 2 for each in loops)
        return best if now_s - best.first_s >= (OUTER_WAIT_S if may_be_inner else SETTLE_S) else None

    def _working_calls(self, option: Option[Process]) -> int:
        """Return how often `option` did its work. Most passes of a loop that polls a scheduler do nothing."""
        inner = (each.row for each in self._options.values() if option.encloses(each) and each.row.is_own)
        calls = [row.calls for row in inner if row.calls and row.weight >= SIMILAR * option.row.weight]
        return min([option.row.calls, *calls])

    def _hands_work_to(self, best: Option[Process], current: Option[Process]) -> bool:
        """Return whether `current` looks like a pool's job of `best`, which was chosen because it repeated first."""
        is_job = not current.row.above and "@" not in current.row.name
        is_alike = best.process == current.process and best.row.is_own == current.row.is_own
        is_rarer = best is not current and 2 * self._working_calls(best) <= current.row.calls
        return is_job and is_alike and is_rarer and best.is_short

    def listed(self) -> tuple[CycleCandidate, ...]:
        """Return the candidates to offer the user: the current one, then those that repeat, the user's own first."""
        found: dict[str, CycleCandidate] = {}
        for each in sorted(
            self._options.values(),
            key=lambda each: (
                each is not self.current,
                each.row.calls < 2,
                not each.row.is_own,
                bool(each.row.drives),
                -each.row.weight,
            ),
        ):
            if each.row.calls > 1 or "@" not in each.row.name:
                found.setdefault(
                    each.row.name, CycleCandidate(span_name(each.row.name), each.share, each.row.calls > 1)
                )
        return tuple(found.values())[:LISTED_MAX]


def _replaces(best: Option[Process], current: Option[Process], now_s: float) -> bool:
    if best is current or best.row.is_own != current.row.is_own:
        return best.row.is_own > current.row.is_own
    # A cycle that waits for its worker process must not lose to it, unlike a supervisor that only polls.
    may_be_worker = best.process != current.process and current.share > WAITING_WEIGHT
    is_larger = best.row.weight > TAKEOVER / (
        WAITING_WEIGHT if may_be_worker else 1
    ) * current.row.weight or best.encloses(current)
    return current.has_stopped(now_s) or (best.is_short and (is_larger or not current.is_short))
