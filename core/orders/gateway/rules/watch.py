"""Reads the venue's order rules periodically, and soon after the venue rejects an order for breaking one."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from core.exchanges.connectors.connector import Connector, ConnectorError, RulesSource
from core.market.live.quiet_period import QUIET
from core.model.market.symbol_rules import TRADING, SymbolRules
from core.model.orders.ends import may_follow_rule_change
from core.model.orders.reports import OrderUpdate
from core.model.orders.rules import STATUS_CHARACTERS_MAX, InstrumentRules
from core.model.records import OrderState
from core.orders.gateway.listener import GatewayListener

FIRST_PAUSE_S: Final = 1.0
"""The initial pause between two fetches of the rules. It doubles while orders are rejected under unchanged rules."""
SOONER_SHARE: Final = 1 / 6
"""After a failure, or while an instrument is not trading, the rules are fetched after this share of the interval."""
HALT_WAIT_MIN_S: Final = 5.0
"""The first wait after a halt was found. Each later one is as long as the halt has lasted, up to `SOONER_SHARE`.

A position has no stop until the halt's end is noticed, and the nodes may never learn of a short halt.
"""


def rules_source_of(connector: Connector) -> RulesSource | None:
    """Return the connector if it can read order rules that may change. Those of a recording never do."""
    return connector if isinstance(connector, RulesSource) and not connector.replays else None


class RulesWatch:
    """Fetches a venue's order rules periodically and on request, and reports each change to the listener."""

    def __init__(self, source: RulesSource, interval_s: float, listener: GatewayListener) -> None:
        self.source = source
        self._interval_s = interval_s * source.rules_interval_factor
        self._listener = listener
        self._wanted = asyncio.Event()
        self._has_failed = False
        self._unchanged_s = 0.0
        """How long this watch has waited since the rules last changed."""
        self._logged_halts: set[int] = set()
        self._unchecked_halts: set[int] = set()
        """The logged halts that are newer than the latest attempt to read the rules."""
        self.current: tuple[InstrumentRules, ...] = ()
        """The rules by instrument; empty before the first reading."""

    def read_soon(self) -> None:
        self._wanted.set()

    def follow_halts(self, instruments: set[int]) -> None:
        """Read the rules soon if the instruments that the log shows as halted have changed.

        A logged halt counts only until that reading, because the log does not show its end before the next close.
        """
        if instruments != self._logged_halts:
            self._unchecked_halts |= instruments - self._logged_halts
            self._unchecked_halts &= instruments
            self._logged_halts = instruments
            self.read_soon()

    def is_halted(self, instrument: int) -> bool:
        return instrument in self._unchecked_halts or bool(self.current and self.current[instrument].status)

    def reported(self, report: OrderUpdate) -> None:
        """Read the rules soon if the venue rejected an order in a way that outdated rules would explain."""
        if report.state is OrderState.REJECTED and may_follow_rule_change(report.reason):
            self.read_soon()

    def refresh(self) -> bool:
        """Adopt the rules that the source read last, and return whether they changed."""
        found = tuple(map(_instrument_rules, self.source.rules))
        if not found or found == self.current:
            return False
        self.current = found
        self._unchanged_s = 0.0
        self._listener.rules_changed()
        return True

    async def run(self, is_connected: Callable[[], bool]) -> None:
        """Fetch the order rules repeatedly until cancelled. A failed fetch is reported only if `is_connected()`."""
        pause_s = FIRST_PAUSE_S
        while True:
            await self._until_due()
            was_wanted = self._wanted.is_set()
            self._wanted.clear()
            halts = self._unchecked_halts.copy()
            has_changed = await self._read(is_connected)
            self._unchecked_halts -= halts
            pause_s = min(2 * pause_s, self._interval_s) if was_wanted and not has_changed else FIRST_PAUSE_S
            await QUIET.sleep(pause_s)

    async def _until_due(self) -> None:
        """Wait until the order rules should be fetched again.

        The wait is shortened if a fetch is requested, the last one failed, or a symbol is found to be suspended.
        """
        for _ in range(round(1 / SOONER_SHARE)):
            wait_s = self._interval_s * SOONER_SHARE
            if self._has_halt():
                wait_s = min(wait_s, max(HALT_WAIT_MIN_S, self._unchanged_s))
            try:
                async with asyncio.timeout(wait_s):
                    await self._wanted.wait()
            except TimeoutError:
                self._unchanged_s += wait_s
            if self._wanted.is_set() or self._has_failed or self._has_halt():
                return

    def _has_halt(self) -> bool:
        return any(rules.status for rules in self.current)

    async def _read(self, is_connected: Callable[[], bool]) -> bool:
        try:
            await self.source.read_rules()
            has_changed = self.refresh()
        except (ConnectorError, ValueError) as error:
            if is_connected() and not self._has_failed:
                self._listener.error(
                    f"cannot read the venue's order rules, so the last ones still apply; retrying: {error}"
                )
            self._has_failed = True
            return False
        self._has_failed = False
        return has_changed


def _instrument_rules(rules: SymbolRules) -> InstrumentRules:
    """Convert a symbol's rules to the form that the log stores. Raises ValueError for a negative number."""
    status = "" if rules.status == TRADING else rules.status[:STATUS_CHARACTERS_MAX] or "no status"
    return InstrumentRules(rules.price.step, rules.quantity.step, rules.quantity.least, rules.notional.least, status)
