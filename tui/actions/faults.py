"""`f` and `i`: open the dialogs that inject a fault into a node, or a condition into the whole swarm."""

from __future__ import annotations

from functools import partial

from core.model.conditions import OUTSIDE_VENUE, Condition
from core.model.records import Fault
from core.observe.analysis.captions import CaptionKind
from core.observe.client.order_checks import order_checks
from tui.actions.profile import ProfileControl
from tui.actions.tuning import TuningControl
from tui.dialogs.condition import ConditionDialog
from tui.dialogs.fault import KILL, FaultDialog, Ordered
from tui.dialogs.venue import ask_first
from tui.experiments import Experiments
from tui.messages import Noted
from tui.monitor_base import MonitorBase, said_of


class FaultControl:
    """Injects faults and conditions, unless that would spoil a measurement."""

    def __init__(
        self, app: MonitorBase, *, experiments: Experiments, profiles: ProfileControl, tuning: TuningControl
    ) -> None:
        self._app = app
        self._experiments = experiments
        self._profiles = profiles
        self._tuning = tuning

    def choose_fault(self) -> None:
        if self._tuning.blocks_keys():
            return
        snapshot = self._app.live.snapshot
        if self._app.source.read_only or not snapshot.nodes:
            why = "read-only monitor" if self._app.source.read_only else "no node available"
            self._app.say(f"no fault injected: {why}")
            return
        faults = CaptionKind.FAULT.among(snapshot.captions)
        live = any(node.market is not None for node in snapshot.nodes)
        gateway = next((each for each in snapshot.gateways if each.state == "active"), None)
        nodes = [node.node for node in snapshot.nodes]
        dialog = FaultDialog(nodes, snapshot.leader, faults, live=live, gateway=gateway, checks=order_checks(snapshot))
        self._app.push_screen(dialog, self._order_fault)

    def _order_fault(self, ordered: Ordered | None) -> None:
        if ordered is not None:
            switch = partial(self._switch_fault, ordered)
            ask_first(self._app, ordered.question, partial(self._app.start_work, switch, group="faults"))

    async def _switch_fault(self, ordered: Ordered) -> None:
        try:
            if ordered.fault == KILL:
                sentence = await self._app.swarm.kill_node(ordered.node)
            else:
                sentence = await self._app.swarm.set_fault(ordered.node, Fault(ordered.fault))
        except Exception as error:  # report any error and keep the monitor running
            self._app.notify(said_of(error), title="fault injection failed", severity="error", timeout=10, markup=False)
            self._app.redraw()
        else:
            self._app.post_message(Noted(sentence))

    def choose_condition(self) -> None:
        if self._may_inject():
            self._app.push_screen(ConditionDialog(self._app.source.snapshot().condition), self._order_condition)

    def _order_condition(self, condition: Condition | None) -> None:
        if condition is not None:
            question = f"Switch the injected condition to {condition}?"
            ask_first(self._app, question, partial(self._start_condition, condition))

    def _start_condition(self, condition: Condition) -> None:
        if self._may_inject():  # much can change while the dialog is open
            self._app.post_message(Noted(f"switching the condition to {condition} after this cycle…"))
            self._app.start_work(partial(self._switch_condition, condition), group="faults")

    async def _switch_condition(self, condition: Condition) -> None:
        try:
            sentence = await self._app.swarm.set_condition(condition)
        except Exception as error:  # report any error and keep the monitor running
            sentence = ""
            self._app.notify(said_of(error), title="no condition injected", severity="error", timeout=15, markup=False)
        self._app.post_message(Noted(sentence))

    def _may_inject(self) -> bool:
        """Return whether a condition may be injected now. If not, show the reason."""
        source = self._app.source
        if source.read_only:
            reason = "no condition injected: this monitor is read-only"
        elif source.snapshot().settings.get("venue_address"):
            reason = OUTSIDE_VENUE
        elif measurement := self._running_measurement():
            reason = f"no condition injected: {measurement}"
        else:
            return True
        self._app.post_message(Noted(reason))
        return False

    def _running_measurement(self) -> str:
        """Describe the measurement that a new condition would spoil; empty if there is none."""
        if self._tuning.is_running:
            return "a tuning is running; any key ends it"
        if self._experiments.running is not None:
            return "an experiment is running; a stops it"
        if self._app.live.is_experiment_elsewhere:
            return "another client's experiment is running"
        if self._profiles.is_pairing or self._profiles.is_running:
            return "a profile is running"
        return ""
