"""`f` and `i`: open the dialogs that inject a fault into a node, or a condition into the whole swarm."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from textual import work

from core.analysis.captions import CaptionKind
from core.client.order_checks import order_checks
from core.model.conditions import OUTSIDE_VENUE, Condition
from core.model.records import Fault
from tui.dialogs.condition import ConditionDialog
from tui.dialogs.fault import KILL, FaultDialog, Ordered
from tui.dialogs.venue import ask_first
from tui.messages import FaultAnswered, FaultFailed, Noted
from tui.monitor_base import MonitorBase, said_of


class FaultActions(MonitorBase):
    def action_fault(self) -> None:
        snapshot = self._live.snapshot
        if self._client.read_only or not snapshot.nodes:
            why = "read-only monitor" if self._client.read_only else "no node available"
            self._say(f"no fault injected: {why}")
            return
        faults = CaptionKind.FAULT.among(snapshot.captions)
        live = any(node.market is not None for node in snapshot.nodes)
        gateway = next((each for each in snapshot.gateways if each.state == "active"), None)
        nodes = [node.node for node in snapshot.nodes]
        dialog = FaultDialog(nodes, snapshot.leader, faults, live=live, gateway=gateway, checks=order_checks(snapshot))
        self.push_screen(dialog, self._order_fault)

    def action_condition(self) -> None:
        choose_condition(self, self._running_measurement)

    def _running_measurement(self) -> str:
        """Describe the measurement that a new condition would spoil; empty if there is none."""
        if any(each.group == "tour" and not each.is_finished for each in self.workers):
            return "the tour is running; escape stops it"
        if self._experiments.running is not None:
            return "an experiment is running; a stops it"
        if self._live.is_experiment_elsewhere:
            return "another client's experiment is running"
        if self._pairing or self._profiling:
            return "a profile is running"
        return ""

    def _order_fault(self, ordered: Ordered | None) -> None:
        if ordered is not None:
            ask_first(self, ordered.question, partial(self._switch_fault, ordered))

    @work(group="faults", exit_on_error=False)
    async def _switch_fault(self, ordered: Ordered) -> None:
        try:
            if ordered.fault == KILL:
                sentence = await self.swarm.kill_node(ordered.node)
            else:
                sentence = await self.swarm.set_fault(ordered.node, Fault(ordered.fault))
        except Exception as error:  # report any error and keep the monitor running
            self.post_message(FaultFailed(said_of(error)))
        else:
            self.post_message(FaultAnswered(sentence))

    def on_fault_answered(self, message: FaultAnswered) -> None:
        self._say(message.sentence)

    def on_fault_failed(self, message: FaultFailed) -> None:
        self.notify(message.reason, title="fault injection failed", severity="error", timeout=10, markup=False)
        self.redraw()


def choose_condition(app: MonitorBase, obstacle: Callable[[], str]) -> None:
    """Open the dialog, or say why no condition can be chosen now. `obstacle()` names a running measurement, if any."""

    def ask(condition: Condition | None) -> None:
        if condition is not None:
            ask_first(app, f"Switch the injected condition to {condition}?", partial(send, condition))

    def send(condition: Condition) -> None:
        if _may_inject(app, obstacle()):  # much can change while the dialog is open
            app.post_message(Noted(f"switching the condition to {condition} after this cycle…"))
            app.run_worker(_inject(app, condition), group="faults", exit_on_error=False)

    if _may_inject(app, obstacle()):
        app.push_screen(ConditionDialog(app.source.snapshot().condition), ask)


def _may_inject(app: MonitorBase, obstacle: str) -> bool:
    """Return whether a condition may be injected now. If not, show the reason."""
    source = app.source
    if source.read_only:
        reason = "no condition injected: this monitor is read-only"
    elif source.snapshot().settings.get("venue_address"):
        reason = OUTSIDE_VENUE
    elif obstacle:
        reason = f"no condition injected: {obstacle}"
    else:
        return True
    app.post_message(Noted(reason))
    return False


async def _inject(app: MonitorBase, condition: Condition) -> None:
    try:
        sentence = await app.swarm.set_condition(condition)
    except Exception as error:  # report any error and keep the monitor running
        sentence = ""
        app.notify(said_of(error), title="no condition injected", severity="error", timeout=15, markup=False)
    app.post_message(Noted(sentence))
