"""Turns the monitor's alerts into lines for a command without a screen. No I/O."""

from __future__ import annotations

import re
from collections import Counter
from typing import Final, NamedTuple

from core.model.phase import RunState
from core.model.records import Severity, SwarmSnapshot
from core.observe.analysis.drift import DriftTracker
from core.observe.client.alerts import Alert, alerts
from core.observe.client.positions.outcomes import Setback
from core.observe.client.swarm_facts import StrategyRecovery
from core.observe.recorder.notify.watch import STANDS_LOOKS, looks_needed

LOOK_INTERVAL_S: Final = 1.0


class _Key(NamedTuple):
    """Identifies an alert while the figures in its text change."""

    kind: str
    severity: Severity

    @classmethod
    def of(cls, alert: Alert) -> _Key:
        return cls(alert.kind or re.sub(r"\d[\d,.]*( m?s| min| h)?", "", alert.text), alert.severity)

    @property
    def subject(self) -> str:
        """The kind without the nodes or symbols that it lists."""
        return self.kind.partition(":")[0]


class AlertLines:
    """Reports each alert once when it has lasted long enough to be sent, and once when it has ended."""

    def __init__(self) -> None:
        self._drift = DriftTracker()
        self._recovery = StrategyRecovery()
        self._due_s = 0.0
        self._present: Counter[_Key] = Counter()
        self._absent: Counter[_Key] = Counter()
        """The number of consecutive looks with each alert, and without each printed one."""
        self._printed: dict[_Key, Alert] = {}

    def lines(self, snapshot: SwarmSnapshot, *, now_s: float, now_ns: int) -> list[str]:
        """Return the new lines to print. `now_s` is monotonic time, and `now_ns` is Unix time."""
        if now_s < self._due_s or snapshot.run_state in (RunState.STOPPING, RunState.STOPPED):
            return []
        self._due_s = now_s + LOOK_INTERVAL_S
        shown = alerts(
            snapshot, now_ns, drift=self._drift.update(snapshot.cycles), recovered=self._recovery.update(snapshot)
        )
        found = {_Key.of(each): each for each in shown}
        self._present = Counter({key: self._present[key] + 1 for key in found})
        self._absent = Counter({key: self._absent[key] + 1 for key in self._printed if key not in found})
        lines = self._begun(found)
        # An alert also disappears when the members that report it do, which does not end its cause.
        if snapshot.gateway_connected and snapshot.leader is not None:
            lines += self._ended()
        return lines

    def _begun(self, found: dict[_Key, Alert]) -> list[str]:
        lasting = (key for key in found if self._present[key] >= looks_needed(key.kind))
        begun = {key: found[key] for key in lasting if key not in self._printed}
        subjects = {key.subject for key in begun}
        for key in [key for key in self._absent if key.subject in subjects]:  # The new alert replaces it.
            del self._printed[key], self._absent[key]
        self._printed |= begun
        return [alert.text for alert in begun.values()]

    def _ended(self) -> list[str]:
        ended = [self._printed.pop(key) for key, looks in self._absent.items() if looks >= STANDS_LOOKS]
        conditions = (alert for alert in ended if not alert.kind.startswith(Setback.STOP_FIRED))
        return [f"no longer true: {alert.text.partition('; ')[0]}" for alert in conditions]
