"""A monitor's view of the gateways: which one is active, and how each responded to the kill switch."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from core.model.messages import GatewayReport
from core.model.records import GatewayRow
from core.model.state.signed_changes import STRICTNESS, TradingState
from core.session.endpoints import peer_name
from core.session.store import GATEWAY_ID, gateway_name


class GatewayNews:
    """Stores the latest report of each gateway."""

    def __init__(self) -> None:
        self.known: tuple[int, ...] = (GATEWAY_ID,)
        """Roster ids of the session's gateways."""
        self._reports: dict[int, GatewayReport] = {}
        self.trading: GatewayReport | None = None
        """The latest report of the most recently activated gateway; its totals stay valid while no gateway is
        active."""

    def hear(self, gateway: int, report: GatewayReport) -> bool:
        """Store a report. Return False if it comes from a standby or a replaced gateway, whose orders are ignored."""
        self._reports[gateway] = report
        if report.standby or (self.trading is not None and report.generation < self.trading.generation):
            return False
        self.trading = report
        return True

    def active(self, connected: Collection[int]) -> int:
        """Return the id of the gateway to query for orders: the active one if it is connected, else any connected
        one."""
        return max(self.known, key=lambda gateway: (gateway in connected, self._is_active(gateway), -gateway))

    def report(self, connected: Collection[int]) -> GatewayReport | None:
        """Return the latest report of the gateway that `active` names, if it is connected."""
        gateway = self.active(connected)
        return self._reports.get(gateway) if gateway in connected else None

    def rows(self, connected: Collection[int]) -> tuple[GatewayRow, ...]:
        rows = []
        for gateway in self.known:
            state, report = "away", self._reports.get(gateway)
            if gateway in connected:
                state = "active" if self._is_active(gateway) else "standby"
            generation = report.generation if report is not None and state == "active" else 0
            rows.append(GatewayRow(gateway, gateway_name(gateway), state, generation))
        return tuple(rows)

    def _is_active(self, gateway: int) -> bool:
        return self.trading is not None and self._reports.get(gateway) is self.trading


def confirmed_state(reply: Any) -> TradingState | None:
    """Return the state that a gateway reports in its reply to a change of the trading state; None for a failure.

    Gateways send the state only as the start of the reply's text, so that text is a wire format.
    """
    text = str(reply["text"]) if isinstance(reply, dict) else ""
    return next((state for state in TradingState if text.startswith(state.confirmation)), None)


def confirms(reply: Any, state: TradingState) -> bool:
    """Return whether a gateway's reply confirms the trading state `state`, or a stricter state."""
    confirmed = confirmed_state(reply)
    return confirmed is not None and STRICTNESS[confirmed] >= STRICTNESS[state]


def reply_text(gateway: int, reply: Any, *, is_alone: bool) -> str:
    """Return a gateway's reply to a change of the trading state as a sentence that names the gateway."""
    if isinstance(reply, dict):
        text = str(reply["text"])
        return text if is_alone else f"{gateway_name(gateway)}: {text.replace('the gateway', 'it', 1)}"
    return (
        str(reply)
        if is_alone
        else f"{gateway_name(gateway)} did not confirm: {str(reply).replace(peer_name(gateway), 'it', 1)}"
    )
