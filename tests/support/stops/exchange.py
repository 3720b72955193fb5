"""The exchange's side of a situation: its prices, its liquidity, the requests that reach it, and its judged record."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from core.exchanges.local.binance.api import SpotApi
from core.exchanges.local.process import Venue
from core.exchanges.local.rejects import TIMEOUT, VenueReject
from tests.support.stops.judge import Order, Position, StopJudge

PLACE = "order.place"
CANCEL = "order.cancel"
TEST = "order.test"
AMEND = "order.amend.keepPriority"


@dataclass
class Request:
    method: str
    parameters: dict[str, Any]
    refusal: str = ""


class Requests:
    """Records the signed requests, including the refused ones that the journal lacks, and lets a test intervene."""

    def __init__(self, patch: pytest.MonkeyPatch) -> None:
        self.received: list[Request] = []
        self._actions: dict[str, Callable[[], object]] = {}
        self._repeat: Callable[[int], object] | None = None
        self._lost: Callable[[int], object] | None = None
        signed = SpotApi.signed

        def record(api: SpotApi, method: str, parameters: dict[str, Any], owner: int, now_ms: int) -> Any:
            request = Request(method, dict(parameters))
            self._repeat = partial(signed, api, method, parameters, owner)
            self.received.append(request)
            kind = parameters["type"] if method == PLACE else method
            try:
                if action := self._actions.pop(kind, None):
                    action()
                return signed(api, method, parameters, owner, now_ms)
            except VenueReject as reject:
                request.refusal = str(reject)
                raise

        patch.setattr(SpotApi, "signed", record)

    def before_next(self, kind: str, action: Callable[[], object]) -> None:
        """Call `action` just before the exchange acts on the next request of `kind`: an order type, or `CANCEL`."""
        self._actions[kind] = action

    def refuse_next(self, kind: str, then: Callable[[], object] = lambda: None) -> None:
        """Refuse the next request of `kind`, but not its test order."""

        def refuse() -> None:
            then()
            raise VenueReject(-1013, "Filter failure: PERCENT_PRICE_BY_SIDE")

        self.before_next(kind, refuse)

    def lose_next(self, kind: str) -> None:
        """Ignore the next request of `kind`, with an error that leaves its outcome open."""

        def lose() -> None:
            self._lost = self._repeat
            raise VenueReject(TIMEOUT, "Send status unknown; execution status unknown.", 408)

        self.before_next(kind, lose)

    def deliver_lost(self) -> None:
        """Let the request of `lose_next` arrive after all."""
        assert self._lost is not None
        self._lost(time.time_ns() // 1_000_000)

    @contextlib.contextmanager
    def refusing(self, kind: str) -> Iterator[None]:
        """Refuse every request of this kind during the block."""

        def refuse_again() -> None:
            self.refuse_next(kind, then=refuse_again)

        refuse_again()
        try:
            yield
        finally:
            del self._actions[kind]

    def stops(self, asset: str = "AAA") -> list[Request]:
        """Return the requests that carried a trigger, including test orders."""
        found = [each for each in self.received if "stopPrice" in each.parameters]
        return [each for each in found if each.parameters["symbol"] == f"{asset}USDT"]

    def refusals(self, method: str) -> list[str]:
        return [each.refusal for each in self.received if each.method == method and each.refusal]


class JudgedExchange:
    """Every reading of a position first has the judge check the journal's new events."""

    def __init__(self, venue: Venue, journal: Path) -> None:
        self.inject = venue.control.inject
        self._exchange = venue.exchange
        self._scale = venue.exchange.scale
        self._journal = journal
        self._judge = StopJudge(self._scale.lots[0].step)

    def position(self, asset: str = "AAA") -> Position:
        self._judge.read(self._journal.read_bytes())
        return self._judge.positions[self._scale.index[f"{asset}USDT"]]

    def owned(self, asset: str = "AAA") -> float:
        return float(self.position(asset).owned) * float(self._scale.lots[0].step)

    def cash(self) -> float:
        self._judge.read(self._journal.read_bytes())
        return float(self._judge.cash * self._scale.quantum.step)

    def equity_at(self, price: float) -> float:
        coins = sum(self.owned(symbol.removesuffix("USDT")) for symbol in self._scale.instruments)
        return self.cash() + coins * price

    def history(self, asset: str = "AAA") -> list[str]:
        """Describe the swarm's orders, oldest first, as in `sell 40: filled 25` or `stop 75 at 95: rests`."""
        return [self._describe(order) for order in self.position(asset).orders]

    def move(self, *prices: float, asset: str = "AAA") -> None:
        """Trade at each price, without any time in between. The last price holds until the close."""
        for price in prices:
            self.inject(f"price {asset}USDT {price}")

    @contextlib.contextmanager
    def thin_book(self, value: float) -> Iterator[None]:
        """Offer only `value`, in the quote currency, on each side of the books that are quoted during the block."""
        usual = self._exchange.settings
        self._exchange.settings = replace(usual, liquidity=replace(usual.liquidity, levels=1, depth_per_level=value))
        try:
            yield
        finally:
            self._exchange.settings = usual

    def _describe(self, order: Order) -> str:
        lot = float(self._scale.lots[order.instrument].step)
        tick = float(self._scale.ticks[order.instrument].step)
        if order.trigger_ticks:
            terms = f"stop {order.lots * lot:g} at {order.trigger_ticks * tick:g}"
        else:
            terms = f"{'buy' if order.side > 0 else 'sell'} {order.lots * lot:g}"
        if order.ended_s is None:
            return f"{terms}: rests"
        if order.is_cancelled:
            return f"{terms}: cancelled"
        if order.filled_lots == order.lots:
            return f"{terms}: filled"
        return f"{terms}: filled {order.filled_lots * lot:g}"
