"""The base of the main screens: status and warnings above, captions and keys below, panels between."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import ClassVar, Protocol, cast

from textual import events
from textual._context import active_app
from textual.app import ComposeResult
from textual.binding import Binding, BindingType
from textual.containers import Container
from textual.screen import Screen
from textual.widget import Widget

from core.session.process.libraries import fast_path
from tui.messages import DetailsWanted
from tui.session import Playback
from tui.view import View
from tui.widgets.chrome import Banner, CaptionsLine, KeyBar, Mode, StartupPanel, StatusLine
from tui.widgets.filter_line import FilterLine
from tui.widgets.panel import Panel
from tui.widgets.program.switches import SwitchesPanel
from tui.widgets.seek_bar import SeekBar
from tui.widgets.table_panel import TablePanel
from tui.widgets.toggles import TogglesPanel

PREPARE_S = 0.1
"""Pause in which the panels of a hidden screen receive their size and pending key presses are handled."""
LIVE_WHILE_FROZEN = (TogglesPanel, SwitchesPanel, Banner)
"""Panels that stay live in a frozen view: stale toggles would mislead the user, and alerts must not wait."""


class _Monitor(Protocol):
    is_swarm: bool
    source: object


class PanelScreen(Screen[None]):
    """Base class of the main screens. Subclasses supply the panels, and the stylesheets lay them out."""

    # Textual annotates these as `ClassVar[...] | None`, which type checkers treat as an instance variable.
    HORIZONTAL_BREAKPOINTS = [(0, "-narrow"), (100, "-normal"), (170, "-wide")]  # noqa: RUF012
    VERTICAL_BREAKPOINTS = [(0, "-short"), (30, "-medium"), (40, "-high"), (46, "-tall")]  # noqa: RUF012
    AUTO_FOCUS = ""  # None would use the app's default: the first focusable widget
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("tab", "app.next_tab", "next pane", show=False, id="next_pane"),
        Binding("l", "go(1)", "next panel", show=False, id="next_panel"),
        Binding("h", "go(-1)", "previous panel", show=False, id="panel_before"),
        Binding("Z", "zoom", "zoom the panel", show=False, id="zoom"),
        Binding("escape", "show_all", "all panels", show=False),
    ]
    MODE: ClassVar[str] = ""
    NEEDS_SWARM: ClassVar[bool] = False
    """True if the screen has nothing to show for a profiled program."""

    def __init__(self) -> None:
        super().__init__()
        self._beside: list[Panel] = []
        """The panels that were reachable before the zoom, for moving between them while zoomed."""
        app = active_app.get(None)
        self._styled_in = app.theme if app is not None else ""
        """The theme at the last time that this screen was shown."""
        if fast_path("textual"):
            from tui.panel_compositor import PanelCompositor

            self._compositor = PanelCompositor()
            if app is not None and app.screen_stack:
                # Otherwise Textual would style the previous screen again, and this one twice.
                self._css_update_count = app.screen_stack[0]._css_update_count = app._css_update_count
                self.add_class(*self._get_breakpoint_classes(app.size.width, self.HORIZONTAL_BREAKPOINTS))
                self.add_class(*self._get_breakpoint_classes(app.size.height, self.VERTICAL_BREAKPOINTS))

    @property
    def is_swarm(self) -> bool:
        return cast(_Monitor, self.app).is_swarm

    @property
    def _source(self) -> object:
        return cast(_Monitor, self.app).source

    def next_tab(self) -> str:
        """Return the tab that the `tab` key shows next; empty if all tabs are visible at once."""
        return ""

    def show_tab(self, tab: str) -> None:
        """Show `tab`, one of the panes that share a place in the layout."""

    def panels(self) -> Iterable[Widget]:
        """Yield the widgets of the screen's body, between the status lines and the key bar."""
        raise NotImplementedError

    def compose(self) -> ComposeResult:
        yield StatusLine()
        yield Banner()
        with Container(id="body"):
            yield from self.panels()
        yield StartupPanel(id="startup")
        yield FilterLine()
        yield CaptionsLine()
        if isinstance(source := self._source, Playback):
            yield SeekBar(source)
        yield KeyBar()

    def on_mount(self) -> None:
        self.set_class(not self.is_swarm, "-program")
        self._panels = list(self.query(Panel))
        self._body = self.query_one("#body")
        self._startup = self.query_one(StartupPanel)
        for panel in self._body.query(Panel):
            panel.can_focus = True
        self._status, self._keys = self.query_one(StatusLine), self.query_one(KeyBar)

    def on_screen_resume(self, event: events.ScreenResume) -> None:
        """Make Textual recompute styles only if the theme has changed. They are half the cost of switching screens."""
        event.refresh_styles, self._styled_in = self._styled_in != self.app.theme, self.app.theme

    # -- panel focus

    def _in_reach(self) -> list[Panel]:
        return [panel for panel in self.focus_chain if isinstance(panel, Panel)]

    @property
    def has_cursor(self) -> bool:
        return isinstance(self.focused, TablePanel) and self.focused.table.cursor is not None

    def action_go(self, steps: int) -> None:
        """Move the focus by `steps` panels. If a panel is zoomed, the zoom follows the focus."""
        zoomed = self.has_class("-zoom")
        panels = self._beside if zoomed else self._in_reach()
        if not panels:
            return
        at = panels.index(self.focused) if self.focused in panels else -max(0, steps)
        panel = panels[(at + steps) % len(panels)]
        self.set_focus(panel, scroll_visible=False)
        if zoomed:
            self._zoom(panel)
        if isinstance(panel, TablePanel):
            panel.action_move(0)

    def lead_to_rows(self) -> str:
        """Select a row in the focused table, or else in the first table with rows, and return a note for the user.
        Called when a table key is pressed while no row is selected."""
        tables = [panel for panel in (self.focused, *self._in_reach()) if isinstance(panel, TablePanel)]
        table = next((panel for panel in tables if panel.table.rows), None)
        if table is None:
            return "that key acts on table rows, and there are none here yet"
        self.set_focus(table, scroll_visible=False)
        table.action_move(0)
        return "a row is now selected: press the key again"

    def action_zoom(self) -> None:
        """Enlarge the focused panel to the whole screen, or undo the zoom."""
        if self.has_class("-zoom"):
            self._zoom(None)
        elif isinstance(self.focused, Panel):
            self._beside = self._in_reach()
            self._zoom(self.focused)

    def action_show_all(self) -> None:
        self._zoom(None)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        return action != "show_all" or self.has_class("-zoom")

    def on_descendant_focus(self, event: events.DescendantFocus) -> None:
        """Hide the cursors of all other tables, so that only the focused panel has one."""
        if isinstance(event.widget, Panel):
            for panel in self.query(TablePanel):
                if panel is not event.widget:
                    panel.hide_cursor()

    def _zoom(self, panel: Widget | None) -> None:
        self.query(".-zoomed").remove_class("-zoomed")
        self.set_class(panel is not None, "-zoom")
        while panel is not None and panel.id != "body":
            panel.add_class("-zoomed")
            panel = panel.parent if isinstance(panel.parent, Widget) else None

    def action_search(self) -> None:
        """Open the filter line for the focused table."""
        if isinstance(self.focused, TablePanel):
            self.query_one(FilterLine).open(self.focused)

    def on_table_panel_opened(self, message: TablePanel.Opened) -> None:
        self.open_details(*message.row, message.item)

    def open_details(self, kind: str, key: str, item: object = None) -> None:
        """Request the details page of a row; see `tui.pages.details.open_details` for `kind` and `key`."""
        self.post_message(DetailsWanted(kind, key, item))

    # -- drawing

    async def prepare(self, live: View, mode: Mode) -> None:
        """Draw and render this screen while hidden, to fill Textual's caches. Requires `fast_path("textual")`."""
        self.draw(live, live, mode, at_once=True)
        await asyncio.sleep(PREPARE_S)
        if not self.is_current:
            self._refresh_layout(self.app.size)
            self._compositor.render_full_update()

    def draw(self, live: View, shown: View, mode: Mode, at_once: bool) -> None:
        """Draw the panels from `shown`, which is an older view if the user has frozen the display. Panels in
        `LIVE_WHILE_FROZEN` are always drawn from `live`. `at_once` is used only by subclasses."""
        if self.focused is None:  # initially, or after a layout change hid the focused panel
            first = min(self._in_reach(), key=lambda panel: not isinstance(panel, TablePanel), default=None)
            self.set_focus(first, scroll_visible=False)
        if self._body.display != live.started:
            self._show_body(live.started)
        self._status.mode = self._keys.mode = mode
        if mode.own_keys is not self._keys.own_keys:
            for panel in self._panels:
                panel.own_keys = mode.own_keys
        for panel in self._panels:
            panel.draw(live if isinstance(panel, LIVE_WHILE_FROZEN) else shown)

    def _show_body(self, is_started: bool) -> None:
        """Show either the panels or the start-up panel. A CSS class would make Textual style every widget again."""
        self._body.display = is_started
        self._startup.display = not is_started
        if is_started and self.is_current and fast_path("textual"):
            # The panels then learn their sizes before the next frame, which would otherwise show them empty.
            with self.app.batch_update():
                self._refresh_layout()
