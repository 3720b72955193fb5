"""Builds the inline SVG of a `Picture`.

A canvas has no `viewBox`: give x in percent and y in pixels, so that text keeps its size on a phone. Put a path into
`stretched`, which scales its own coordinates to the canvas. Colours are classes of the stylesheet, which follows dark
mode: muted, grid, accent, good, bad, warn, and the groups of stages. The class `stroke` draws a line, not an area.
"""

from __future__ import annotations

import html
from collections.abc import Iterable

from core.observe.report.layout import escape


def element(tag: str, content: str = "", **attributes: str | float) -> str:
    """Return an element around the markup `content`. Write `class_` for `class`, and `font_size` for `font-size`."""
    written = ""
    for name, value in attributes.items():
        shown = value if isinstance(value, str) else f"{value:.6g}"
        written += f' {name.rstrip("_").replace("_", "-")}="{html.escape(shown)}"'
    return f"<{tag}{written}>{content}</{tag}>"


def text(words: str, **attributes: str | float) -> str:
    """Return a label. `words` may be untrusted."""
    return element("text", escape(words), **attributes)


def percent(share: float) -> str:
    return f"{100 * share:.2f}%"


def canvas(parts: Iterable[str], height_px: float, description: str) -> str:
    """Return a picture as wide as its place on the page. Screen readers read `description`."""
    return element("svg", "".join(parts), width="100%", height=height_px, role="img", aria_label=description)


def stretched(parts: Iterable[str], size: tuple[float, float], **box: str | float) -> str:
    """Scale `parts`, drawn within `size`, to the canvas, or to the `x`, `y`, `width` and `height` of `box` in it."""
    view = f"0 0 {size[0]:g} {size[1]:g}"
    return element("svg", "".join(parts), viewBox=view, preserveAspectRatio="none", overflow="visible", **box)
