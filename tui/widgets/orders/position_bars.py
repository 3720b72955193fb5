"""A position or a signal as a bar around an axis, short to the left and long to the right."""

from __future__ import annotations

from tui.widgets.panel import Part, Row


def position_bar(share: float, half: int) -> Row:
    """Draw `share`, from -1 to 1, in `half` cells on each side of an axis. Any position gets at least half a cell."""
    full, rest = divmod(max(1, round(abs(share) * 2 * half)) if share else 0, 2)
    short, long = ("▪" * rest + "■" * full, "") if share < 0 else ("", "■" * full + "▪" * rest)
    return Part(short.rjust(half), "inside"), Part("│", "muted"), Part(long.ljust(half), "own")
