"""Workarounds for Textual (8.2.8): bugs in option lists and dialogs with fast typing or tiny windows, bugs when the
terminal is gone, and redundant style computation, which dominated the monitor's start-up time.

Textual creates such widgets itself (the theme list, the command palette), so a subclass would not cover them all.
Private methods are patched on known versions only.
"""

from __future__ import annotations

import codecs
import signal
from functools import partial
from typing import Any

from textual.await_complete import AwaitComplete
from textual.cache import LRUCache
from textual.css.styles import RenderStyles
from textual.css.stylesheet import Stylesheet
from textual.dom import DOMNode
from textual.geometry import Size
from textual.screen import Screen
from textual.widgets import OptionList

from core.runtime.libraries import fast_path

INVALID = "\N{REPLACEMENT CHARACTER}"
"""The character of the key that a byte becomes if it is not valid UTF-8."""
NARROWEST_CELLS = 8
"""Padding and scroll bars leave no room for a letter in less, and wrapping text at width 0 raises ValueError."""

_move_page: Any = getattr(OptionList, "_move_page", None)
_update_lines: Any = getattr(OptionList, "_update_lines", None)
_parse_rules: Any = getattr(Stylesheet, "_parse_rules", None)
_compositor_refresh: Any = getattr(Screen, "_compositor_refresh", None)
_parsed: LRUCache[Any, Any] = LRUCache(256)
"""The rules of each piece of a style sheet, by theme."""
_dismiss = Screen.dismiss
_get_content_height = OptionList.get_content_height


def _move_page_where_laid_out(self: OptionList, direction: Any) -> None:
    """An option has no line before the first layout: KeyError."""
    if (self.highlighted or 0) in self._index_to_line:
        _move_page(self, direction)


def _update_lines_where_there_is_room(self: OptionList) -> None:
    if self.scrollable_content_region.width >= NARROWEST_CELLS:
        _update_lines(self)


def _get_content_height_of_some_width(self: OptionList, container: Size, viewport: Size, width: int) -> int:
    return _get_content_height(self, container, viewport, max(width, NARROWEST_CELLS))


def _dismiss_once(self: Screen[Any], result: Any = None) -> AwaitComplete:
    """A second key that waited in a dialog's queue took the screen under it off as well: ScreenStackError."""
    return _dismiss(self, result) if self.app.screen is self else AwaitComplete()


def _parse_rules_once(self: Stylesheet, css: str, *where: Any, **named: Any) -> Any:
    """Each start parses the whole style sheet three times, and each change of theme once more."""
    key = (frozenset(self._variables.items()), css, where, frozenset(named.items()))
    rules = _parsed.get(key)
    if rules is None:
        rules = _parsed[key] = _parse_rules(self, css, *where, **named)
    return rules


def _render_unless_discarded(self: Screen[Any]) -> None:
    """While updates are delayed, as after a screen key, Textual renders whole screens and then discards them."""
    if not self.app._batch_count:
        _compositor_refresh(self)


class _PartsOnDemand(dict[str, RenderStyles]):
    """The styles of a widget's parts, each worked out when it is first drawn."""

    def __init__(self, stylesheet: Stylesheet, node: DOMNode) -> None:
        super().__init__()
        self._stylesheet = stylesheet
        self._node = node

    def __contains__(self, name: object) -> bool:
        return name in self._node._get_component_classes()

    def __missing__(self, name: str) -> RenderStyles:
        part = DOMNode(classes=name)
        part._attach(self._node)
        self._stylesheet.apply(part, animate=False)
        self[name] = part.styles
        return part.styles


def _style_parts_on_demand(self: Stylesheet, node: DOMNode) -> None:
    """Each panel knows every style of text, and draws in few."""
    if node._get_component_classes():
        if node._component_styles:
            node.refresh()
        node._component_styles = _PartsOnDemand(self, node)


def _outlive_the_terminal() -> None:
    """Once a terminal is gone, nobody takes what is to be written to it: with 30 pieces waiting the app stood still."""
    from textual.drivers import linux_driver
    from textual.drivers._writer_thread import WriterThread

    class Writer(WriterThread):
        def run(self) -> None:
            try:
                super().run()
            except OSError:
                while self._queue.get() is not None:
                    pass

    linux_driver.WriterThread = Writer  # type: ignore[attr-defined]


def _replace_invalid_bytes() -> None:
    """Decode invalid input as `INVALID`: a Latin-1 letter or an old-style mouse report raised UnicodeDecodeError.

    Dropping the byte instead would leave the report incomplete, and its other bytes would count as keys.
    """
    from textual.drivers import linux_driver

    lenient = partial(codecs.getincrementaldecoder("utf-8"), errors="replace")
    linux_driver.getincrementaldecoder = lambda encoding: lenient  # type: ignore[attr-defined]


def mend_textual() -> None:
    """From now on, everywhere in this process; a second call changes nothing."""
    _replace_invalid_bytes()
    Screen.dismiss = _dismiss_once  # type: ignore[method-assign]
    OptionList.get_content_height = _get_content_height_of_some_width  # type: ignore[method-assign]
    if fast_path("textual"):
        OptionList._move_page = _move_page_where_laid_out  # type: ignore[method-assign]
        OptionList._update_lines = _update_lines_where_there_is_room  # type: ignore[method-assign]
        Stylesheet._parse_rules = _parse_rules_once  # type: ignore[method-assign]
        Stylesheet._process_component_classes = _style_parts_on_demand  # type: ignore[method-assign]
        Screen._compositor_refresh = _render_unless_discarded  # type: ignore[method-assign]
        _outlive_the_terminal()


def leave_terminal() -> None:
    """To be called once an app has ended: Textual would still answer SIGCONT by reading keys again.

    That signal comes when the terminal is closed, and the process would never end.
    """
    for number in (signal.SIGTSTP, signal.SIGCONT):
        signal.signal(number, signal.SIG_DFL)
