"""`K`, `R` and `F`: halt trading, resume it, and close all positions. Each key must be confirmed."""

from __future__ import annotations

from functools import partial
from typing import Final

from textual.notifications import SeverityLevel

from core.model.state.signed_changes import TradingState
from core.observe.client.flatten import flatten, instruments_named, what_remains
from tui.dialogs.confirm import YES, AgainScreen
from tui.dialogs.venue import ask_first, must_ask
from tui.monitor_base import MonitorBase, said_of

_FLATTEN: Final = "flatten"
_SAID: Final = {
    "halted": ("HALT?", "K", "send no orders; only resting stops stay"),
    "reducing": ("REDUCE?", YES, "send only orders that reduce a position"),
    _FLATTEN: ("CLOSE?", YES, "close all positions, then only reduce"),
    "active": ("RESUME?", "R", "the swarm sends orders again"),
}
"""The confirmation dialog for each trading state: its headline, the confirming key, and what confirming does."""


class TradingControl:
    """Confirms and sends changes of the trading state, and shows the responses."""

    def __init__(self, app: MonitorBase) -> None:
        self._app = app

    def confirm(self, state: str, by_key: bool = True) -> None:
        """Handle a halt or resume key: the first press opens a confirmation dialog, and the second sends `state`."""
        asking = self._app.screen
        if isinstance(asking, AgainScreen):
            asking.dismiss()
            if asking.state == state != _FLATTEN:
                self.send(state)
        elif self._app.source.read_only:
            self._app.say(f"cannot {'close positions' if state == _FLATTEN else 'halt or resume'}: read-only monitor")
        elif state != TradingState.HALTED and must_ask(self._app):  # typing ERROR would otherwise resume trading
            word, _, does = _SAID[state]
            ask_first(self._app, f"{word} {does.capitalize()}.", partial(self.send, state))
        else:
            word, key, does = _SAID[state]
            by_key = by_key and state != _FLATTEN
            key = key if key == YES else self._app.own_keys.get(f"app.twice('{state}')", key)
            self._app.push_screen(AgainScreen(state, word, f"{key} again" if by_key else key, does))

    def send(self, state: str) -> None:
        """Send the new trading state without asking for confirmation."""
        if state == _FLATTEN:
            self._app.start_work(self._flatten, group="flatten", exclusive=True)
        else:
            self._app.start_work(partial(self._send_trading, TradingState(state)), group="trading")

    async def _flatten(self) -> None:
        self._app.clear_notifications()
        try:
            instruments = instruments_named(self._app.swarm.snapshot(), ())
            self._tell_trading(await flatten(self._app.swarm, instruments, "flatten, from the monitor"))
            is_flat, lines = await what_remains(self._app.swarm, instruments)
        except Exception as error:  # report any error and keep the monitor running
            self._app.notify(said_of(error), title="flatten failed", severity="error", timeout=15, markup=False)
        else:
            severity: SeverityLevel = "information" if is_flat else "warning"
            self._app.notify("\n".join(lines), title="flatten", severity=severity, timeout=30, markup=False)

    async def _send_trading(self, state: TradingState) -> None:
        self._app.clear_notifications()  # notifications of the previous change would contradict this one
        # The gateway resumes only after the swarm has; its early response would still say "halted".
        on_gateway = None if state is TradingState.ACTIVE else self._tell_trading
        try:
            answer = await self._app.swarm.change_trading(state, "from the monitor", on_gateway)
        except Exception as error:  # report any error and keep the monitor running
            self._app.notify(said_of(error), title=f"{state}: not sent", severity="error", timeout=15, markup=False)
        else:
            self._tell_trading(answer.swarm)
        self._app.redraw()

    def _tell_trading(self, said: str) -> None:
        self._app.notify(said, title="trading state", timeout=10, markup=False)
