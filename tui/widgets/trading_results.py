"""Trading results: drawdown, fees, turnover and how many trades won, as rows of the profit panel."""

from __future__ import annotations

from core.model.records import SwarmSnapshot
from tui.widgets.panel import Part, Row
from tui.widgets.trading import profit


def results_rows(snapshot: SwarmSnapshot, width: int) -> list[Row]:
    """Return the account's figures, as many per row as fit in `width` cells."""
    realised, unrealised = profit(snapshot)
    figures = [("equity", Part(f"{snapshot.equity:,.0f}")), ("cash", Part(f"{snapshot.cash:,.0f}"))]
    figures += [("realised", Part(f"{realised:+,.0f}")), ("unrealised", Part(f"{unrealised:+,.0f}"))]
    if (found := snapshot.results) is None:
        figures.insert(0, ("drawdown", Part("unknown")))
    else:
        fall = f"-{found.drawdown:,.0f} ({found.drawdown_fraction:.2%})" if found.drawdown else "none"
        fall = fall if found.is_drawdown_exact else f"≈ {fall}"
        figures.insert(0, ("largest drawdown", Part(fall, "loss" if found.drawdown else "plain")))
        figures += [("fees", Part(f"{found.fees:,.0f}")), ("turnover", Part(f"{found.turnover:,.0f}"))]
        if closed := found.closed_trades:
            figures.append(("won", Part(f"{found.winning_trades / closed:.0%} of {closed:,} trades")))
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
