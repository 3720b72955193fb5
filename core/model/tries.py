"""The result of `tradetui profile --try OLD=NEW`, and the sentences that describe it."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Literal

from core.model.text.plain_text import counted

NOT_A_SANDBOX = (
    "--try runs both functions in a forked copy that refuses connections and file writes made from Python. "
    "This is not a sandbox: native code can evade it."
)

FEW_CALLS = 150
"""With fewer compared calls, over 5 % of the runs would miss a difference that affects 1 call in 50."""

Speed = Literal["faster", "slower", "no clear difference", "unknown"]


@dataclass(frozen=True, slots=True)
class TryResult:
    """What the comparisons of two functions have shown so far. None always means unknown."""

    old: str
    new: str
    key: str = ""
    """The key, `t` to `w`, that switches the program to the new function."""
    calls: int = 0
    """The number of calls whose results, exceptions and changed arguments were compared."""
    ratio: float | None = None
    """The old function's mean time per call divided by the new function's: above 1 if the new one is faster."""
    ratio_lo: float | None = None
    """The lower end of the ratio's 95 % interval."""
    ratio_hi: float | None = None
    equal: bool | None = None
    """Whether no compared call differed; None if no call was compared."""
    first_difference: str | None = None
    differing_calls: int = 0
    tolerance: float = 0.0
    timed_calls: int = 0
    """The number of calls on which the ratio is based. A call in which either function raised is not timed."""
    old_ms: float | None = None
    """The old function's mean time per call in the forked copy."""
    new_ms: float | None = None
    share: float | None = None
    """The old function's share of the total time of the cycles, from 0 to 1."""
    not_compared: tuple[tuple[str, int], ...] = ()
    """Each reason why a sampled call was not compared, with the number of calls; the most frequent is first."""
    notes: tuple[tuple[str, int], ...] = ()
    """Each limitation of a comparison or a timing, with the number of calls that it applies to."""
    error: str | None = None
    """Why the new function cannot be tried at all, such as a name that does not exist."""

    @property
    def speed(self) -> Speed:
        if self.ratio_lo is None or self.ratio_hi is None:
            return "unknown"
        return "faster" if self.ratio_lo > 1 else "slower" if self.ratio_hi < 1 else "no clear difference"

    def total_change(self, ratio: float | None) -> float | None:
        """Return the relative change in total cycle time if the function becomes `ratio` times as fast.

        This is Amdahl's law; -0.25 means a quarter less time. Return None if the ratio or `share` is unknown.
        """
        return None if ratio is None or self.share is None else self.share * (1 / ratio - 1)

    def speed_words(self) -> str:
        """Describe the speed-up per call, such as `faster: 2.10× (1.95–2.26), 4.2 ms → 2 ms per call`."""
        if self.ratio is None or self.old_ms is None or self.new_ms is None:
            return "speed unknown: no call was timed"
        times = f"{_duration(self.old_ms)} → {_duration(self.new_ms)} per call"
        if self.ratio_lo is None or self.ratio_hi is None:
            return f"speed unknown: {_ratio(self.ratio)}× in only {counted(self.timed_calls, 'call')}, {times}"
        verdict = "no clear difference in speed" if self.speed == "no clear difference" else self.speed
        return f"{verdict}: {_ratio(self.ratio)}× ({_ratio(self.ratio_lo)}–{_ratio(self.ratio_hi)}), {times}"

    def total_words(self) -> str:
        """Describe what the speed-up means for the total time; empty until there is an interval."""
        if self.speed == "unknown":
            return ""
        change, best, worst = (self.total_change(each) for each in (self.ratio, self.ratio_hi, self.ratio_lo))
        if self.share is None or change is None or best is None or worst is None:
            return "effect on total time unknown: the old function was not timed inside a cycle"
        return (
            f"total time {_percent(change)} % ({_percent(best)} to {_percent(worst)}); "
            f"the old function takes {100 * self.share:.1f} % of it"
        )

    def equality_words(self) -> str:
        """Describe the comparison, such as `no difference in 120 calls`."""
        within = f" (tolerance {self.tolerance:g})" if self.tolerance else ""
        calls = counted(self.calls, "call")
        if self.equal is None:
            return "equality unknown: no call was compared"
        if self.equal:
            return f"no difference in {calls}{within}"
        return f"differs in {self.differing_calls:,} of {calls}{within}; first: {self.first_difference}"

    def caveats(self) -> list[str]:
        """Return one line for each reason why calls were not compared, and for each note."""
        return [
            *(f"{counted(count, 'call')} not compared: {reason}" for reason, count in self.not_compared),
            *(f"{counted(count, 'call')}: {note}" for note, count in self.notes),
        ]

    def lines(self) -> list[str]:
        """Return the whole result as plain text. Show `NOT_A_SANDBOX` once with it."""
        error = f"error: {self.error}" if self.error else ""
        lines = [error, self.equality_words(), self.speed_words(), self.total_words(), *self.caveats()]
        return [line for line in lines if line]

    def advice(self) -> str:
        """Return advice to compare more calls if only a few were compared and all were equal; otherwise ""."""
        if not self.equal or self.calls >= FEW_CALLS:
            return ""
        return "so few calls can miss a rare difference; run longer, or give --try-calls 500"

    def warning(self) -> str:
        """Return the warning to show before switching to the new function; empty if its results were always equal."""
        if self.error:
            return self.error
        if self.equal is None:
            return f"{self.new} has not been compared with {self.old} in any call"
        return "" if self.equal else f"{self.new} {self.equality_words()}"


def _ratio(value: float) -> str:
    if value < 0.1:
        return f"{value:.2g}"
    return f"{value:.2f}" if value < 10 else f"{value:.1f}" if value < 100 else f"{value:,.0f}"


def _percent(change: float) -> str:
    return f"{100 * change:+.1f}".replace("-", "−") if abs(change) >= 0.0005 else "0.0"


def _duration(time_ms: float) -> str:
    for unit, size_ms in (("s", 1e3), ("ms", 1.0), ("µs", 1e-3)):
        if time_ms >= size_ms * 0.9995:
            return f"{time_ms / size_ms:.3g} {unit}"
    return f"{time_ms * 1e6:.0f} ns"
