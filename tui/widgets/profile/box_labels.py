"""Fits the qualified name of a function into its box of the flame graph."""

from __future__ import annotations

from typing import Final

from rich.cells import cell_len, set_cell_size

from tui.flame_graph import Box, qualified_name

NAME_CELLS_MIN: Final = 4
"""A name is not shortened to fewer cells."""


def one_line_label(box: Box, figure: str, width: int) -> str:
    """Return the most detailed label for `box` that fits in `width` cells. A box that merges a chain of wrappers is
    named after the innermost function."""
    function = qualified_name(box.names[-1])
    labels = [f"{function} {figure}", function]
    if wrappers := box.names[:-1]:
        between = f"{len(wrappers) - 1} more › " if len(wrappers) > 1 else ""
        chain = f"{qualified_name(wrappers[0])} › {between}{function}"
        labels = [f"{chain} {figure}", f"›{function} {figure}", f"›{function}", function]
    return next((label for label in labels if cell_len(label) <= width), _shortened(function, width))


def two_line_label(box: Box, figure: str, width: int) -> list[str]:
    """Return a label of two lines: the whole name above the figure if it fits, else the class above the function."""
    function = qualified_name(box.names[-1])
    owner, _, method = function.rpartition(".")
    if cell_len(function) <= width or not owner:
        return [one_line_label(box, "", width), figure if len(figure) <= width else ""]
    if cell_len(owner) > width:  # letters say more than underscores
        owner = owner.lstrip("_")
    if cell_len(method) >= width:
        method = method.lstrip("_")
    with_figure = f".{method} {figure}"
    return [_cut(owner, width), with_figure if cell_len(with_figure) <= width else _cut(f".{method}", width)]


def _cut(text: str, width: int) -> str:
    """Truncate `text` to `width` cells; to nothing if too little of it would remain."""
    if width < NAME_CELLS_MIN:
        return ""
    return text if cell_len(text) <= width else f"{set_cell_size(text, width - 1)}…"


def _shortened(function: str, width: int) -> str:
    """Shorten a qualified name to `width` cells. Part of its class stays, because `_run` alone says little."""
    owner, _, method = function.rpartition(".")
    owner_cells = width - cell_len(method) - 1
    if owner_cells >= NAME_CELLS_MIN:
        return f"{set_cell_size(owner, owner_cells)}…{method}"
    return _cut(function, width)
