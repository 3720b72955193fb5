"""Rows that count the trades that were cut, vetoed, denied or left unfilled, and name the controlling settings."""

from __future__ import annotations

from core.model.records import SwarmSnapshot
from core.model.trade_changes import ChangeCount
from tui.figures import plain
from tui.widgets.panel import Part, Row, fold


def changes_rows(snapshot: SwarmSnapshot, width: int, height: int) -> list[Row]:
    """Return at most `height` rows. Meanings are left out first if they do not fit, then the last reasons."""
    changes = snapshot.changes
    if not changes or height < 1:
        return []
    heading = (Part("changed trades" + ("" if snapshot.are_changes_complete else " (counts incomplete)"), "muted"),)
    cells = max(len(f"{each.count:,}") for each in changes)
    for with_meaning in (True, False):
        groups = [_rows(each, width, cells, with_meaning=with_meaning) for each in changes]
        if sum(map(len, groups)) < height:
            return [heading, *(row for group in groups for row in group)]
    while groups and sum(map(len, groups)) > height - 2:
        groups.pop()
    more = (Part(f"{len(changes) - len(groups)} more: press D", "muted", "app.denied"),)
    rows: list[Row] = [heading, *(row for group in groups for row in group), more]
    return rows[-height:]


def _rows(change: ChangeCount, width: int, cells: int, *, with_meaning: bool) -> list[Row]:
    parts = (
        Part(f"{change.count:>{cells},} ", "warning"),
        Part(plain(f"{change.kind} ({change.reason})")),
        Part(f": {change.meaning}" if with_meaning and change.meaning else "", "muted"),
        Part(f" → {change.setting}" if change.setting else "", "accent"),
    )
    return list(fold(parts, width, cells + 1))
