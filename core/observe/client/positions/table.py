"""The table of open positions: each position's figures, and the text of its cells."""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from core.model.protection import Cover, Protection
from core.model.records import ExitPrices, PositionRow, StopState, SwarmSnapshot
from core.model.text.formats import format_amount
from core.model.text.plain_text import age
from core.observe.client.positions.protection import protections
from core.observe.client.swarm_facts import market_of

ABSENT: Final = "–"
_DAY_S: Final = 86_400
_NO_EXITS: Final = ExitPrices(None)


@dataclass(frozen=True, slots=True, kw_only=True)
class OpenPosition:
    row: PositionRow
    is_current: bool
    """Whether the row's price is a current quote, and not a close."""
    age_s: float | None
    protection: Protection | None
    """None without a stop, and while a triggered stop is closing the position."""

    @property
    def cover(self) -> Cover | None:
        return None if self.protection is None else self.protection.cover

    @property
    def reason(self) -> str:
        return "" if self.protection is None else self.protection.reason

    @property
    def off_reason(self) -> str:
        """Why the stop cannot act; empty if it can, or if there is none."""
        return self.reason if self.cover is Cover.OFF else ""

    @property
    def is_order_behind(self) -> bool:
        """Whether the order at the venue differs from the stop's level, or may cover only a part of the position."""
        if self.protection is None or not self.protection.resting_quantity:
            return False
        is_at_level = math.isclose(self.protection.resting_price, self.exits.stop or 0.0)
        is_whole = self.cover is Cover.RESTING or math.isclose(self.protection.resting_quantity, abs(self.row.quantity))
        return not (is_at_level and is_whole)

    @property
    def exits(self) -> ExitPrices:
        return self.row.exits or _NO_EXITS

    @property
    def value(self) -> float:
        """The value at the row's price; negative for a short position."""
        return self.row.quantity * self.row.mark_price

    @property
    def profit_fraction(self) -> float:
        cost = abs(self.row.quantity) * self.row.average_price
        return self.row.unrealised / cost if cost else 0.0

    @property
    def at_risk(self) -> float | None:
        """The loss from the row's price to `shown_level`, or 0 once the stop is passed.

        It is None without a stop, and beyond a stop that is off, because nothing then limits the loss.
        """
        if self.row.stop is StopState.TRIGGERED or self.is_passed:
            return None if self.off_reason else 0.0
        level = self.shown_level
        return None if level is None else max(0.0, self._loss_to(level))

    @property
    def shown_level(self) -> float | None:
        """The trigger of the order if the stop is shown as resting, and otherwise the stop's level."""
        if self.protection is not None and self.cover is Cover.RESTING and not self.is_passed:
            return self.protection.resting_price or self.exits.stop
        return self.exits.stop

    @property
    def is_passed(self) -> bool:
        """Whether the price is beyond a stop that has not triggered yet."""
        return self.row.stop is StopState.SET and self.exits.stop is not None and self._loss_to(self.exits.stop) <= 0.0

    def _loss_to(self, price: float) -> float:
        return self.row.quantity * (self.row.mark_price - price)

    def as_dict(self) -> dict[str, object]:
        """Return the fields for `status --json`."""
        row = self.row
        order = self.protection if self.protection and self.protection.resting_quantity else None
        return {
            "symbol": row.instrument,
            "quantity": row.quantity,
            "target": row.target,
            "entry_price": row.average_price,
            "price": row.mark_price,
            "is_current": self.is_current,
            "close_ns": row.mark_ns or None,
            "profit": row.unrealised,
            "stop_state": "off" if self.off_reason else row.stop.value,
            "stop_off_reason": self.off_reason or None,
            "stop_lost": None if row.weakening is None else row.weakening.value,
            "protection": None if self.cover is None else self.cover.value,
            "protection_reason": self.reason or None,
            "resting_price": None if order is None else order.resting_price,
            "resting_quantity": None if order is None else order.resting_quantity,
            "stop_price": self.exits.stop,
            "is_trailing": self.exits.is_trailing,
            "take_profit_price": self.exits.take_profit,
            "at_risk": self.at_risk,
            "age_s": self.age_s,
        }

    def cells(self, account: float, *, is_brief: bool = False) -> dict[str, str]:
        """Return the text of each column after the symbol, by heading. `account` is the equity."""
        row = self.row
        levels = [price for price in (self.shown_level, self.exits.take_profit) if price]
        places = price_places(row.mark_price, *levels)
        take_profit = "unknown" if row.stop is StopState.UNKNOWN else ABSENT
        if self.exits.take_profit is not None:
            take_profit = f"{self.exits.take_profit:,.{places}f}"
        return {
            "quantity": f"{row.quantity:,.{exact_places(row.quantity)}f}",
            "entry": f"{row.average_price:,.{places}f}",
            "price": f"{row.mark_price:,.{places}f}",
            "profit": format_amount(row.unrealised, account, signed=True, brief=True),
            "%": f"{self.profit_fraction:+z,.1%}",
            "stop": self._stop_text(places, is_brief),
            "at risk": ABSENT if self.at_risk is None else format_amount(self.at_risk, account, brief=True),
            "take profit": take_profit,
            "held": _held_text(self.age_s),
        }

    def _stop_text(self, places: int, is_brief: bool) -> str:
        if self.row.stop is not StopState.SET or self.shown_level is None:
            return "off" if self.off_reason else self.row.stop.value
        level = f"{self.shown_level:,.{places}f}"
        cover = str(self.cover).replace("_", " ")
        if self.is_passed:
            return f"{cover}, passed {level}"
        return f"{cover}, trailing {level}" if self.exits.is_trailing and not is_brief else f"{cover} {level}"


def open_positions(snapshot: SwarmSnapshot, now_ns: int) -> list[OpenPosition]:
    """Return the open positions of a result of `at_current_prices`, in the session's order, with dust last."""
    is_live = market_of(snapshot) is not None
    by_symbol = protections(snapshot, now_ns)
    found = []
    for row in snapshot.positions:
        if not row.quantity:
            continue
        market_ns = now_ns if is_live else row.mark_ns
        position = OpenPosition(
            row=row,
            is_current=row.instrument in snapshot.quotes,
            age_s=max(0.0, (market_ns - row.opened_ns) / 1e9) if row.opened_ns else None,
            protection=by_symbol.get(row.instrument),
        )
        found.append(position)
    return sorted(found, key=lambda each: each.row.stop is StopState.DUST)


def table_cells(
    positions: Sequence[OpenPosition], shown: Sequence[OpenPosition], equity: float, *, is_brief: bool = False
) -> list[dict[str, str]]:
    """Return the cells of the `shown` positions, without the columns that are empty for all `positions`."""
    has_quotes = any(each.is_current for each in positions)
    is_used = {
        "at risk": any(each.row.has_stop for each in positions),
        "take profit": any(each.exits.take_profit for each in positions),
        "held": any(each.age_s is not None for each in positions),
    }
    rows = []
    for each in shown:
        texts = {name: text for name, text in each.cells(equity, is_brief=is_brief).items() if is_used.get(name, True)}
        if has_quotes and not each.is_current:
            texts["price"] = f"old {texts['price']}"
        rows.append(texts)
    return rows


def exact_places(number: float) -> int:
    """Return the decimal places that show a multiple of a tick or lot exactly."""
    return next((places for places in range(12) if math.isclose(round(number, places), number, rel_tol=1e-13)), 12)


def price_places(price: float, *levels: float) -> int:
    """Return the decimal places that show four digits of `price`, and each of `levels` exactly; at least two."""
    significant = 3 - math.floor(math.log10(price)) if 0.0 < price < math.inf else 0
    return max(2, significant, *map(exact_places, levels))


def _held_text(age_s: float | None) -> str:
    if age_s is None:
        return ABSENT
    if age_s >= _DAY_S:
        return f"{age_s // _DAY_S:,.0f} d"
    number, unit, *_ = age(age_s).split()
    return f"{number} {unit}"
