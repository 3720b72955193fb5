"""Applies the monitor's rule for an overloaded machine to all the cycles of a report."""

from __future__ import annotations

from statistics import fmean
from typing import NamedTuple

from core.model.records import SwarmSnapshot
from core.observe.analysis.key_conditions import LOAD_CYCLES, LOAD_CYCLES_MAX, crowding, overload_share


class Overload(NamedTuple):
    cycles_share: float
    """The share of the cycles during which the machine was overloaded."""
    waiting_share: float
    """The share of those cycles' time that was spent waiting for a CPU."""

    @property
    def is_prevailing(self) -> bool:
        """Whether the load, and not the code, may decide which stage is the largest."""
        return self.cycles_share >= 0.5

    def sentence(self) -> str:
        waited = f"waited {self.waiting_share:.0%} of their time for a CPU"
        if self.cycles_share == 1.0:
            text = f"The machine was overloaded: cycles {waited}."
        else:
            share = max(0.01, self.cycles_share)
            text = f"The machine was overloaded in about {share:.0%} of the cycles, which {waited}."
        if self.is_prevailing:
            text += " That distorts times and shares: free a CPU before you tune a stage."
        return text


def overload_of(snapshot: SwarmSnapshot) -> Overload | None:
    """Judge the load after the last cycle, and after every `LOAD_CYCLES` before it. Return None if it was normal."""
    cycles = snapshot.cycles
    crowded = crowding(snapshot)
    ends = range(len(cycles), LOAD_CYCLES - 1, -LOAD_CYCLES) or (len(cycles),)
    verdicts = [overload_share(cycles[max(0, end - LOAD_CYCLES_MAX) : end], crowded) for end in ends]
    shares = [share for share in verdicts if share is not None]
    return Overload(len(shares) / len(verdicts), fmean(shares)) if shares else None
