"""The `Y` key: saves the focused table as a CSV file in the session's folder."""

from __future__ import annotations

import asyncio
import time
from functools import partial
from pathlib import Path

from textual.command import CommandPalette

from core.observe.report.spreadsheet import write_table
from tui.monitor_base import MonitorBase
from tui.widgets.table_panel import TablePanel


class TableSaver:
    def __init__(self, app: MonitorBase, directory: Path) -> None:
        self._app = app
        self.directory = directory

    def save_focused(self) -> None:
        focused = next(
            each for each in reversed(self._app.screen_stack) if not isinstance(each, CommandPalette)
        ).focused
        if isinstance(focused, TablePanel):
            focused.action_save()
        else:
            self._app.say("this panel is not a table: l goes to the next panel")

    def save(self, message: TablePanel.Saved) -> None:
        if not self._app.may_export:
            self._app.say("cannot save from a browser: the file would be on the server")
            return
        self._app.start_work(partial(self._write, message), group="tables")

    async def _write(self, message: TablePanel.Saved) -> None:
        moment = time.strftime("%Y%m%d-%H%M%S", time.localtime(self._app.clock_ns() / 1e9))
        path = self.directory / f"{self._app.current_mode}-{message.name}-{moment}.csv"
        try:
            await asyncio.to_thread(write_table, path, message.columns, message.rows)
        except OSError as error:
            self._app.notify(str(error), title="the table was not saved", severity="error", timeout=15, markup=False)
        else:
            self._app.notify(str(path), title=f"{len(message.rows)} rows saved in", timeout=15, markup=False)
