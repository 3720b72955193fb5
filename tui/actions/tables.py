"""The `Y` key: saves the focused table as a CSV file in the session's folder."""

from __future__ import annotations

import asyncio
import time

from textual import work
from textual.command import CommandPalette

from core.report.spreadsheet import write_table
from tui.monitor_base import MonitorBase
from tui.widgets.table_panel import TablePanel


class TableActions(MonitorBase):
    def action_save_table(self) -> None:
        focused = next(each for each in reversed(self.screen_stack) if not isinstance(each, CommandPalette)).focused
        if isinstance(focused, TablePanel):
            focused.action_save()
        else:
            self._say("this panel is not a table: l goes to the next panel")

    def on_table_panel_saved(self, message: TablePanel.Saved) -> None:
        if not self._may_export:
            self._say("cannot save from a browser: the file would be on the server")
            return
        self._save_table(message)

    @work(group="tables", exit_on_error=False)
    async def _save_table(self, message: TablePanel.Saved) -> None:
        moment = time.strftime("%Y%m%d-%H%M%S", time.localtime(self._clock_ns() / 1e9))
        path = self._table_directory / f"{self.current_mode}-{message.name}-{moment}.csv"
        try:
            await asyncio.to_thread(write_table, path, message.columns, message.rows)
        except OSError as error:
            self.notify(str(error), title="the table was not saved", severity="error", timeout=15, markup=False)
        else:
            self.notify(str(path), title=f"{len(message.rows)} rows saved in", timeout=15, markup=False)
