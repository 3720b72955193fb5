"""Writes a measured ratio of times, in the same way for every screen, export, report and command."""

from __future__ import annotations

from math import isinf
from typing import Final

from core.observe.analysis.bootstrap import PairedRatio

SPEED_WORDS: Final = ("faster", "slower")
FILL_WORDS: Final = ("sooner", "later")


def ratio_text(ratio: PairedRatio, words: tuple[str, str] = SPEED_WORDS, *, is_tight: bool = False) -> str:
    """Format a verdict with its interval: `1.25× slower (1.22–1.28)`, or `unclear (0.67–1.84)`.

    `words` name a gain and a loss. `is_tight` says that the interval is narrow enough to rule out a difference.
    """
    return f"{verdict_text(ratio, words, is_tight=is_tight)} {interval_text(ratio)}"


def verdict_text(ratio: PairedRatio, words: tuple[str, str] = SPEED_WORDS, *, is_tight: bool = False) -> str:
    """Format the part of `ratio_text` before the interval."""
    if ratio.excludes_one:
        return change_text(ratio, words)
    return "no difference" if is_tight else "unclear"


def change_text(ratio: PairedRatio, words: tuple[str, str] = SPEED_WORDS) -> str:
    """Format the estimate with a factor of at least 1, however certain it is: 0.8 is `1.25× slower`."""
    if ratio.ratio < 1.0:
        return f"{factor_text(ratio.inverse())} {words[1]}"
    return f"{factor_text(ratio)} {words[0]}"


def factor_text(ratio: PairedRatio) -> str:
    return f"{ratio.ratio:.{_decimals(ratio)}f}×"


def interval_text(ratio: PairedRatio) -> str:
    """Format the interval. That of a clear loss bounds the factor by which the time grew."""
    if isinf(ratio.high):
        return "(no interval yet)"
    if ratio.high < 1.0:
        ratio = ratio.inverse()
    decimals = _decimals(ratio)
    return f"({ratio.low:.{decimals}f}–{ratio.high:.{decimals}f})"


def _decimals(ratio: PairedRatio) -> int:
    """Return as many decimals as the interval justifies, and enough to show that it excludes 1."""
    if ratio.high - ratio.low >= 0.5 and ratio.low >= 1.1:
        return 0 if ratio.low >= 10.0 and ratio.ratio >= 20.0 else 1
    return 3 if 1.0 < ratio.low < 1.005 else 2
