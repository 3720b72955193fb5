"""Workarounds for Textual: bugs in option lists and dialogs with fast typing or tiny windows, bugs when the
terminal is gone, and redundant style computation, which dominated the monitor's start-up time.

Textual creates such widgets itself (the theme list, the command palette), so a subclass would not cover them all.
Bugs are fixed in every version, but the speed-ups apply only to known versions.
"""

from __future__ import annotations

import asyncio
import codecs
import contextlib
import os
import signal
from functools import partial
from typing import Any

from textual._styles_cache import StylesCache
from textual.await_complete import AwaitComplete
from textual.cache import LRUCache
from textual.css.styles import RenderStyles
from textual.css.stylesheet import Stylesheet
from textual.dom import DOMNode
from textual.drivers import linux_driver, web_driver
from textual.drivers.linux_driver import LinuxDriver
from textual.drivers.web_driver import WebDriver
from textual.geometry import Size
from textual.screen import Screen
from textual.widgets import OptionList

from core.session.process.libraries import fast_path
from tui.terminal.sequences import SequenceParser

INVALID = "\N{REPLACEMENT CHARACTER}"
"""The character of the key event that an input byte produces if it is not valid UTF-8."""
NARROWEST_CELLS = 8
"""Minimum width of an option list. Below it, padding and scroll bars leave width 0, and wrapping raises ValueError."""

_move_page: Any = getattr(OptionList, "_move_page", None)
_update_lines: Any = getattr(OptionList, "_update_lines", None)
_parse_rules: Any = getattr(Stylesheet, "_parse_rules", None)
_compositor_refresh: Any = getattr(Screen, "_compositor_refresh", None)
_sigcont_application: Any = getattr(LinuxDriver, "_sigcont_application", None)
_input_parser: Any = getattr(linux_driver, "XTermParser", None)
_get_inner_outer: Any = getattr(StylesCache, "get_inner_outer", None)
_parsed: LRUCache[Any, Any] = LRUCache(256)
"""Cache of parsed stylesheet rules, keyed by theme variables and CSS source."""
_dismiss = Screen.dismiss
_get_content_height = OptionList.get_content_height
_write_to_page = WebDriver.write


def _move_page_where_laid_out(self: OptionList, direction: Any) -> None:
    """Ignore page keys before the first layout, when options have no line yet and Textual raises KeyError."""
    if (self.highlighted or 0) in self._index_to_line:
        _move_page(self, direction)


def _update_lines_where_there_is_room(self: OptionList) -> None:
    if self.scrollable_content_region.width >= NARROWEST_CELLS:
        _update_lines(self)


def _get_content_height_of_some_width(self: OptionList, container: Size, viewport: Size, width: int) -> int:
    return _get_content_height(self, container, viewport, max(width, NARROWEST_CELLS))


def _dismiss_once(self: Screen[Any], result: Any = None) -> AwaitComplete:
    """Dismiss this screen only if it is still on top. Otherwise a second queued key press would pop the screen below
    it, and Textual would raise ScreenStackError."""
    return _dismiss(self, result) if self.app.screen is self else AwaitComplete()


def _parse_rules_once(self: Stylesheet, css: str, *where: Any, **named: Any) -> Any:
    """Parse CSS through a cache: Textual parses the whole stylesheet three times at start-up, and per theme change."""
    key = (frozenset(self._variables.items()), css, where, frozenset(named.items()))
    rules = _parsed.get(key)
    if rules is None:
        rules = _parsed[key] = _parse_rules(self, css, *where, **named)
    return rules


def _render_unless_discarded(self: Screen[Any]) -> None:
    """Render the screen unless Textual is batching updates and would discard the result, as on a screen switch."""
    if not self.app._batch_count:
        _compositor_refresh(self)


class _PartsOnDemand(dict[str, RenderStyles]):
    """A widget's component styles, each computed on first use."""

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
    """Compute component styles lazily: each panel declares every text style but uses few."""
    if node._get_component_classes():
        if node._component_styles:
            node.refresh()
        node._component_styles = _PartsOnDemand(self, node)


def _discard_output_without_terminal() -> None:
    """Discard output once the terminal is gone; otherwise Textual's write queue (30 items) fills and blocks the app."""
    from textual.drivers._writer_thread import WriterThread

    class Writer(WriterThread):
        def run(self) -> None:
            try:
                super().run()
            except OSError:
                while self._queue.get() is not None:
                    pass

    linux_driver.WriterThread = Writer  # type: ignore[attr-defined]


def _resume_unless_hung_up(self: LinuxDriver, *arguments: object) -> None:
    """Ignore the SIGCONT that follows a hang-up. Textual would start a second thread that reads the lost terminal."""
    if os.isatty(self.fileno):
        _sigcont_application(self, *arguments)


def _write_unless_server_is_gone(self: WebDriver, data: str) -> None:
    """Discard a web page's output once its server is gone. Textual writes while it handles the error, and hangs."""
    with contextlib.suppress(BrokenPipeError):
        _write_to_page(self, data)


def _replace_invalid_bytes() -> None:
    """Make Textual decode terminal input that is not UTF-8 as `INVALID` instead of raising UnicodeDecodeError.

    Latin-1 letters and old-style mouse reports contain such bytes. Dropping the byte would leave a mouse report
    incomplete, and its other bytes would count as key presses.
    """
    lenient = partial(codecs.getincrementaldecoder("utf-8"), errors="replace")
    linux_driver.getincrementaldecoder = lambda encoding: lenient  # type: ignore[attr-defined]


def _parse_whole_sequences() -> None:
    """Put `SequenceParser` before Textual's parser. Stray keys can cost money."""
    if _input_parser is not None:
        for module in (linux_driver, web_driver):
            module.XTermParser = partial(SequenceParser, _input_parser)  # type: ignore[attr-defined]


def _fix_bugs() -> None:
    _replace_invalid_bytes()
    _parse_whole_sequences()
    _discard_output_without_terminal()
    LinuxDriver._sigcont_application = _resume_unless_hung_up  # type: ignore[method-assign]
    WebDriver.write = _write_unless_server_is_gone  # type: ignore[method-assign]
    Screen.dismiss = _dismiss_once  # type: ignore[method-assign]
    OptionList.get_content_height = _get_content_height_of_some_width  # type: ignore[method-assign]
    OptionList._move_page = _move_page_where_laid_out  # type: ignore[method-assign]
    OptionList._update_lines = _update_lines_where_there_is_room  # type: ignore[method-assign]


def _speed_up_styles() -> None:
    Stylesheet._parse_rules = _parse_rules_once  # type: ignore[method-assign]
    Stylesheet._process_component_classes = _style_parts_on_demand  # type: ignore[method-assign]
    Screen._compositor_refresh = _render_unless_discarded  # type: ignore[method-assign]
    # This cached method ignores its instance, but would keep it, and so the lines of up to 1,024 removed widgets.
    StylesCache.get_inner_outer = staticmethod(partial(_get_inner_outer, None))  # type: ignore[assignment]


def mend_textual() -> None:
    """Apply the workarounds to the whole process. A second call has no effect."""
    _fix_bugs()
    if fast_path("textual"):
        _speed_up_styles()


def use_default_task_factory() -> None:
    """Remove the eager task factory, which Textual installs from Python 3.12 on. Call this on the app's `Load` event.

    With eager tasks, the first screen's widgets mount before that screen is on the stack, and uvloop cannot create any
    task on Python 3.13. The swarm's client shares the loop, and is not written for eager tasks either.
    """
    asyncio.get_running_loop().set_task_factory(None)


def leave_terminal() -> None:
    """Restore the default job control signal handlers. Call this after an app has ended.

    Closing the terminal sends SIGCONT. Textual's handler would then read keys again, and the process would never end.
    """
    for number in (signal.SIGTSTP, signal.SIGCONT):
        signal.signal(number, signal.SIG_DFL)
