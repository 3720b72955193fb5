"""Turns the states of a live market's instruments into one alert per incident. No I/O.

Durations are counted in "looks": calls of `InstrumentWatch.look`, about one per second.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from core.model.instrument_state import InstrumentState
from core.model.node_status import MarketStatus
from core.model.records import Severity
from core.model.text.plain_text import plain
from core.observe.client.alerts import ALL_HALTED, NO_PRICES, Alert, Topic, instrument_kind

LATE_LOOKS: Final = 600
"""A symbol that is late again within this many seconds, plus ten steps, raises no new alert."""
OUTAGE_LOOKS: Final = 30
"""Seconds, plus ten steps, for which an outage's alert stays active after it ends. The nodes reconnect one by one, and
a session's only symbol may fall silent repeatedly."""
REFUSAL_LOOKS: Final = 120
"""Refused requests with the same HTTP status raise one alert within this many seconds. Requests are a minute apart."""


class InstrumentWatch:
    """Keeps an instrument's alert active while its cause keeps recurring, and reports the end of a halt."""

    def __init__(self) -> None:
        self._held: dict[str, tuple[Alert, int]] = {}
        """Active alerts about late prices and refused requests, by kind, each with its remaining seconds."""
        self._halted: dict[str, dict[str, Alert]] = {}
        """For each symbol that is still halted, the alert kinds already reported and the alert that covered each."""

    def look(
        self, market: MarketStatus | None, found: dict[str, Alert], raised: Collection[str]
    ) -> tuple[dict[str, Alert], list[Alert]]:
        """Return the active conditions by kind, and alerts about instruments that have resumed trading.

        `found` holds the conditions in the current snapshot, and `raised` the kinds that were already reported.
        """
        found = dict(found)
        self._hold_late(market, found, raised)
        ended = [] if market is None else self._follow_halts(market, found, raised)
        for reported in self._halted.values():
            for kind, alert in reported.items():
                if alert.kind != ALL_HALTED:
                    found[kind] = alert
                else:  # not kept active: if the others resume and halt again, that is a new episode
                    found.pop(kind, None)
        if NO_PRICES in found:
            found = {kind: each for kind, each in found.items() if Topic.of(kind) is not Topic.NODE_PRICES}
        if not ended:
            return found, []
        names = plain(", ".join(ended))
        return found, [Alert(Severity.WARNING, f"trading has resumed in {names}", f"resumed: {names}")]

    def _hold_late(self, market: MarketStatus | None, found: dict[str, Alert], raised: Collection[str]) -> None:
        self._held = {kind: (alert, looks - 1) for kind, (alert, looks) in self._held.items() if looks > 1}
        for kind in found.keys() & raised:
            if Topic.of(kind) is Topic.REQUESTS_REFUSED:
                self._held[kind] = found[kind], REFUSAL_LOOKS
        ten_steps_s = 0 if market is None else market.step_ms // 100
        if NO_PRICES in found and NO_PRICES in raised:
            self._held[NO_PRICES] = found[NO_PRICES], OUTAGE_LOOKS + ten_steps_s
        for each in market.instruments if market is not None else ():
            kind = instrument_kind(each.symbol, InstrumentState.LATE)
            if NO_PRICES in self._held and kind not in raised:  # symbols catch up one by one after an outage
                found.pop(kind, None)
            elif kind in found:
                self._held[kind] = found[kind], LATE_LOOKS + ten_steps_s
            elif kind not in raised and each.state != InstrumentState.LATE:  # the halt explains it
                self._held.pop(kind, None)
        found |= {kind: alert for kind, (alert, _) in self._held.items() if kind not in found}

    def _follow_halts(self, market: MarketStatus, found: dict[str, Alert], raised: Collection[str]) -> list[str]:
        """Record which halts were reported, and return the symbols that trade again."""
        out = {each.symbol for each in market.instruments}
        ended = [symbol for symbol in self._halted if symbol not in out]
        self._halted = {symbol: reported for symbol, reported in self._halted.items() if symbol in out}
        for each in market.instruments:
            kind = instrument_kind(each.symbol, each.state)
            for reporting in (kind, ALL_HALTED) if each.state != InstrumentState.LATE else ():
                if reporting in found and reporting in raised:
                    self._halted.setdefault(each.symbol, {}).setdefault(kind, found[reporting])
        return ended
