"""Draws the path from a live bar's close to the exchange's acknowledgement."""

from __future__ import annotations

from typing import Final

from core.observe.analysis.order_path import PARTS, OrderPath
from tui.widgets.panel import Part, Row

_STYLES: Final = dict(zip(PARTS, ("other", "analysis", "consensus", "orders", "exchange"), strict=True))


def segment(cells: int, style: str, *names: str) -> list[Part]:
    """Draw one segment of a stacked bar, labelled with the first of `names` that fits."""
    name = next((f" {name}" for name in names if cells >= len(name) + 2), "")
    return [Part(name, f"{style}-label"), Part("█" * (cells - len(name) - 1) + "▉", style)] if cells > 0 else []


def path_bar(path: OrderPath, start_ms: float, end_ms: float, cells: int) -> Row:
    """Draw `path` on `cells` cells that reach from `start_ms` to `end_ms` after the close."""
    parts, filled = [], 0
    for name, ms in zip(PARTS, path.ends_ms, strict=False):
        reached = min(cells, max(filled, round(cells * (ms - start_ms) / (end_ms - start_ms))))
        parts += segment(reached - filled, _STYLES[name], "waiting for " * (name == "bars") + name, name)
        filled = reached
    return tuple(parts)


def path_legend(path: OrderPath) -> Row:
    parts = []
    for name, ms in path.parts_ms.items():
        parts += [Part("■", _STYLES[name]), Part(f" {name} ", "muted"), Part(f"{ms:,.{int(ms < 9.95)}f} ")]
    missing = "" if path.is_acknowledged else "; no acknowledgement known" if path.has_orders else "; no orders"
    return (*parts, Part(f"ms{missing}", "muted"))
