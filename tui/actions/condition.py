"""`i`: opens the condition dialog and sends the choice to the swarm."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Protocol, runtime_checkable

from core.model.conditions import OUTSIDE_VENUE, Condition
from tui.dialogs.condition import ConditionDialog
from tui.dialogs.venue import ask_first
from tui.messages import Noted
from tui.monitor_base import MonitorBase, said_of


@runtime_checkable
class ConditionTarget(Protocol):
    """A swarm client that can inject conditions. A client written for an earlier release cannot."""

    async def set_condition(self, condition: Condition) -> str: ...


def choose_condition(app: MonitorBase, obstacle: Callable[[], str]) -> None:
    """Open the dialog, or say why no condition can be chosen now. `obstacle()` names a running measurement, if any."""

    def ask(condition: Condition | None) -> None:
        if condition is not None:
            ask_first(app, f"Switch the injected condition to {condition}?", partial(send, condition))

    def send(condition: Condition) -> None:
        target = _target(app, obstacle())  # much can change while the dialog is open
        if target is not None:
            app.post_message(Noted(f"switching the condition to {condition} after this cycle…"))
            app.run_worker(_inject(app, target, condition), group="faults", exit_on_error=False)

    if _target(app, obstacle()) is not None:
        app.push_screen(ConditionDialog(app.source.snapshot().condition), ask)


def _target(app: MonitorBase, obstacle: str) -> ConditionTarget | None:
    """Return the client if it may inject a condition now. Otherwise show the reason and return None."""
    source = app.source
    if source.read_only or not isinstance(source, ConditionTarget):
        reason = "no condition injected: this monitor is read-only"
    elif source.snapshot().settings.get("venue_address"):
        reason = OUTSIDE_VENUE
    elif obstacle:
        reason = f"no condition injected: {obstacle}"
    else:
        return source
    app.post_message(Noted(reason))
    return None


async def _inject(app: MonitorBase, target: ConditionTarget, condition: Condition) -> None:
    try:
        sentence = await target.set_condition(condition)
    except Exception as error:  # report any error and keep the monitor running
        sentence = ""
        app.notify(said_of(error), title="no condition injected", severity="error", timeout=15, markup=False)
    app.post_message(Noted(sentence))
