"""Trading results: drawdown, fees, turnover and how many trades won, as rows of the profit panel."""

from __future__ import annotations

from core.model.records import SwarmSnapshot
from tui.widgets.panel import Part, Row


def results_rows(snapshot: SwarmSnapshot, width: int) -> list[Row]:
    """Return the results with as many figures per row as fit in `width` cells; no rows until results arrive."""
    found = snapshot.results
    if found is None:
        return []
    fall = f"-{found.drawdown:,.0f} ({found.drawdown_fraction:.2%})" if found.drawdown else "none"
    if not found.is_drawdown_exact:
        fall = f"≈ {fall}"
    won = f"{found.winning_trades / found.closed_trades:.0%} of {found.closed_trades:,}" if found.closed_trades else "-"
    figures = (
        ("drawdown", Part(fall, "loss" if found.drawdown else "plain")),
        ("fees", Part(f"{found.fees:,.0f}")),
        ("won", Part(won)),
        ("turnover", Part(f"{found.turnover:,.0f}")),
    )
    rows: list[Row] = []
    left = 0
    for name, figure in figures:
        cells = len(name) + 1 + len(figure.text)
        if rows and cells + 2 <= left:
            rows[-1] += (Part(f"  {name} ", "muted"), figure)
            left -= cells + 2
        else:
            rows.append((Part(f"{name} ", "muted"), figure))
            left = width - cells
    return rows
