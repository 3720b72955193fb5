"""Lets the leader make sure that the gateway and the venue run under the log's condition before a cycle starts."""

from __future__ import annotations

from core.model.node_status import Duty
from core.model.state.machine import SwarmState
from core.model.state.order_messages import ConditionApplied, ConditionReport, Wire


class ConditionCheck:
    """Requests and records the active gateway's confirmation. A session that never had a condition needs none."""

    def __init__(self, state: SwarmState, wire: Wire) -> None:
        self._state = state
        self._wire = wire
        self._confirmed_ns = 0
        self._failure = ConditionApplied(0)

    @property
    def is_confirmed(self) -> bool:
        return self._confirmed_ns == self._state.injected.signed_ns

    @property
    def problem(self) -> str:
        """Why the gateway could not apply the current condition; empty if it reported no failure."""
        if self.is_confirmed or self._failure.signed_ns != self._state.injected.signed_ns:
            return ""
        return self._failure.problem

    @property
    def activity(self) -> str:
        """The leader's activity while the confirmation is missing."""
        if self.problem:
            return f"paused: {self.problem}"
        return f"{Duty.SWITCHING} the condition to {self._state.injected.condition}"

    def request(self) -> None:
        """Ask the gateway for its confirmation, if that is missing. Call this repeatedly."""
        if not self.is_confirmed:
            injected = self._state.injected
            report = ConditionReport(injected.condition, injected.signed_ns, wants_confirmation=True)
            self._wire.send(self._state.generations.current.gateway, report.message())

    def receive(self, gateway: int, response: ConditionApplied) -> None:
        is_active = gateway == self._state.generations.current.gateway
        if not is_active or response.signed_ns != self._state.injected.signed_ns:
            return
        if response.problem:
            self._failure = response
        else:
            self._confirmed_ns = response.signed_ns

    def forget(self) -> None:
        """Discard the confirmation, because the gateway or the venue may have restarted."""
        self._confirmed_ns = 0
        self._failure = ConditionApplied(0)
