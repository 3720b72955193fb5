"""Injects faults into a running `tradetui exchange`, and reports the active faults and the rate-limit counters.

A fault is a line of text such as `halt BTCUSDT`. `--inject` applies it at the start, `POST /control` during the run.
A session's own venue accepts only the swarm's injected condition there, from the gateway.
"""

from __future__ import annotations

import asyncio
import hmac
import re
from collections.abc import Callable, Iterable
from dataclasses import replace
from decimal import Decimal
from typing import Any, Final

from core.exchanges.local.binance.api import SpotApi
from core.exchanges.local.binance.public_market import PublicMarket
from core.exchanges.local.binance.responses import as_json
from core.exchanges.local.binance.rest import HttpAnswer, RestRequest, RestServer
from core.exchanges.local.binance.server import VenueServer
from core.exchanges.local.binance.symbols import legal_symbol
from core.exchanges.local.clock import SkewedClock
from core.exchanges.local.faults import FaultSource
from core.exchanges.local.instrument_rules import InstrumentRules, Status
from core.exchanges.local.settings import LATENCY_MS_MAX, AccountKind
from core.market.intervals import length_ms
from core.model.conditions import Condition
from core.model.scale import DecimalScale

USAGE: Final = {
    "halt": "SYMBOL [STATUS]",
    "resume": "SYMBOL",
    "delist": "SYMBOL",
    "remove": "SYMBOL",
    "tick": "SYMBOL SIZE",
    "lot": "SYMBOL SIZE",
    "min-value": "SYMBOL AMOUNT",
    "max-stops": "SYMBOL COUNT",
    "price": "SYMBOL PRICE",
    "late": "SYMBOL TIME",
    "lag": "TIME",
    "clock-ahead": "TIME [OVER]",
    "clock-behind": "TIME [OVER]",
    "refuse-streams": "TIME",
    "throttle": "TIME",
    "shutdown": "[NOTICE]",
    "deposit": "ASSET AMOUNT",
    "withdraw": "ASSET AMOUNT",
}
"""The arguments of each fault. The `Control` method with the fault's name applies it."""
TIME_MS_MAX: Final = 86_400_000
SIZE_MAX: Final = 10**12
"""Largest price, tick size, lot size or minimum value that a fault can set, in the recording's smallest units."""


def parse_fault(text: str) -> tuple[str, list[str]]:
    """Split the text of a fault command into its name and arguments. Raises ValueError, with the correct usage."""
    name, *arguments = text.split() or [""]
    if name not in USAGE:
        raise ValueError(f"there is no fault {name[:40]!r}; choose one of {', '.join(USAGE)}")
    expected = USAGE[name].split()
    if not sum(not word.startswith("[") for word in expected) <= len(arguments) <= len(expected):
        raise ValueError(f"wrong number of arguments; expected `{name} {USAGE[name]}`")
    return name, arguments


def initial_skew_ms(faults: Iterable[str]) -> int:
    """Return the clock offset that `faults` set at the start. Raises ValueError."""
    ahead_ms = 0
    for name, arguments in map(parse_fault, faults):
        if name.startswith("clock-") and len(arguments) == 1:
            ahead_ms = _time_ms(arguments[0]) * (1 if name == "clock-ahead" else -1)
    return ahead_ms


class Control:
    """Injects faults into one exchange, and reports the active ones. An invalid fault changes nothing."""

    def __init__(
        self, api: SpotApi, market: PublicMarket, server: VenueServer, rest: RestServer, clock: SkewedClock, key: str
    ) -> None:
        """`key` is the API key that a control request must carry."""
        self._api = api
        self._market = market
        self._server = server
        self._rest = rest
        self._clock = clock
        self._key = key
        self._exchange = api.exchange
        self._usual = tuple(api.exchange.rules)
        self._usual_lag_ms = market.lag_ms
        self._changed: set[int] = set()
        self._shutdown_task: asyncio.Task[None] | None = None
        self.has_started = False
        """Whether the exchange is running. Before that, a new tick or lot size also applies to the price history."""
        self.on_injected: Callable[[str], None] = lambda text: None

    def answer(self, request: RestRequest) -> HttpAnswer:
        """Respond to a `/control` request with the status. A POST first injects the fault that its body describes."""
        if not hmac.compare_digest(request.headers.get("x-mbx-apikey", "").encode(), self._key.encode()):
            return 401, as_json({"msg": "send the exchange's API key in the header X-MBX-APIKEY"}), {}
        if request.method not in ("GET", "POST"):
            return 404, as_json({"msg": "use GET to read the status, or POST to inject a fault"}), {}
        if request.method == "POST":
            try:
                self.inject(request.body.decode(errors="replace"))
            except ValueError as error:
                return 400, as_json({"msg": str(error)}), {}
        return 200, as_json(self.status()), {}

    def inject(self, text: str) -> None:
        name, arguments = parse_fault(text)
        self._now_ms()
        getattr(self, f"_{name.replace('-', '_')}")(*arguments)
        self._server.publish()
        self.on_injected(" ".join((name, *arguments)))

    def status(self) -> dict[str, Any]:
        """Return the time, the active faults and the usage of each rate limit."""
        now_ms = self._now_ms()
        found = {"serverTime": now_ms, "clockAheadMs": self._clock.ahead_ms, "faults": self.captions()}
        return found | ({} if self._api.limits is None else self._api.limits.counters(now_ms))

    def captions(self) -> list[str]:
        now_ms, market, limits = self._market.tape.now_ms, self._market, self._api.limits
        found = [text for at in sorted(self._changed) for text in self._describe(at)]
        found += [f"{market.symbol(at)} klines are {ms} ms late" for at, ms in market.late_ms.items() if ms]
        for at, price in market.tape.injected_prices(now_ms).items():
            found.append(f"{market.symbol(at)} price is {market.price(at, price)} until its next recorded trade")
        if market.lag_ms != self._usual_lag_ms:
            found.append(f"history lags {market.lag_ms} ms")
        if ahead_ms := self._clock.target_ms or self._clock.ahead_ms:
            found.append(f"clock is {abs(ahead_ms)} ms {'ahead' if ahead_ms > 0 else 'behind'}")
        if now_ms < self._rest.streams_refused_until_ms:
            found.append("market streams are refused")
        if limits is not None and now_ms < limits.throttled_until_ms:
            found.append("requests are refused with 429")
        if self._is_shutting_down:
            found.append("a shutdown is announced")
        return [f"{text} (injected)" for text in found]

    def stop(self) -> None:
        if self._shutdown_task is not None:
            self._shutdown_task.cancel()

    def _describe(self, at: int) -> list[str]:
        rules, usual, market = self._exchange.rules[at], self._usual[at], self._market
        state = "removed" if rules.is_removed else "delisted" if rules.is_delisted else f"in status {rules.status}"
        stops = f"limit on stop orders is {rules.stop_orders_max}" if rules.stop_orders_max else "has no stop orders"
        changes = (
            (rules.status is not Status.TRADING, f"is {state}"),
            (rules.order_ticks != usual.order_ticks, f"tick size is {market.price(at, rules.order_ticks)}"),
            (rules.order_lots != usual.order_lots, f"lot size is {market.quantity(at, rules.order_lots)}"),
            (
                rules.notional_min_quanta != usual.notional_min_quanta,
                f"minimum order value is {market.value(rules.notional_min_quanta)}",
            ),
            (rules.stop_orders_max != usual.stop_orders_max, stops),
        )
        return [f"{market.symbol(at)} {text}" for is_changed, text in changes if is_changed]

    def _now_ms(self) -> int:
        return self._market.catch_up(self._clock.now_ms())

    # Faults of one symbol

    def _halt(self, symbol: str, status: str = "HALT") -> None:
        if status.upper() not in ("HALT", "BREAK", "CANCEL_ONLY"):
            raise ValueError(f"invalid status {status[:40]!r}: expected HALT, BREAK or CANCEL_ONLY")
        self._set_status(symbol, Status(status.upper()))

    def _resume(self, symbol: str) -> None:
        self._set_status(symbol, Status.TRADING)

    def _delist(self, symbol: str) -> None:
        self._set_status(symbol, Status.BREAK, is_delisted=True)

    def _remove(self, symbol: str) -> None:
        self._set_status(symbol, Status.BREAK, is_delisted=True, is_removed=True)

    def _set_status(self, symbol: str, status: Status, *, is_delisted: bool = False, is_removed: bool = False) -> None:
        at = self._instrument(symbol)
        rules = replace(self._exchange.rules[at], status=status, is_delisted=is_delisted, is_removed=is_removed)
        self._change(at, rules)

    def _tick(self, symbol: str, size: str) -> None:
        at = self._instrument(symbol)
        ticks = _count(size, self._exchange.scale.ticks[at], "tick size")
        if ticks > self._exchange.closes[at]:
            raise ValueError(f"the tick size {size} is above the price of {self._market.symbol(at)}")
        self._change(at, replace(self._exchange.rules[at], order_ticks=ticks))

    def _lot(self, symbol: str, size: str) -> None:
        at = self._instrument(symbol)
        lots = _count(size, self._exchange.scale.lots[at], "lot size")
        self._change(at, replace(self._exchange.rules[at], order_lots=lots))

    def _min_value(self, symbol: str, amount: str) -> None:
        at = self._instrument(symbol)
        quanta = _count(amount, self._exchange.scale.quantum, "minimum value")
        self._change(at, replace(self._exchange.rules[at], notional_min_quanta=quanta))

    def _max_stops(self, symbol: str, count: str) -> None:
        at = self._instrument(symbol)
        if not re.fullmatch("[0-9]{1,3}", count):
            raise ValueError(f"invalid number of stop orders {count[:40]!r}: expected 0 to 999")
        self._change(at, replace(self._exchange.rules[at], stop_orders_max=int(count)))

    def _price(self, symbol: str, price: str) -> None:
        at = self._instrument(symbol)
        rules = self._exchange.rules[at]
        ticks = _count(price, self._exchange.scale.ticks[at], "price")
        if ticks % rules.order_ticks:
            tick = self._market.price(at, rules.order_ticks)
            raise ValueError(f"invalid price {price[:40]!r}: expected a multiple of the tick size, {tick}")
        if rules.status is not Status.TRADING:
            raise ValueError(f"{self._market.symbol(at)} is not trading; resume it first")
        if self._market.tape.recorded_book is not None:
            raise ValueError("cannot move the price of a recorded order book; serve data without depth")
        self._market.inject_trade(at, ticks)

    def _change(self, at: int, rules: InstrumentRules) -> None:
        self._changed.add(at)
        self._market.change_rules(at, rules, rewrite_history=not self.has_started)

    def _late(self, symbol: str, time: str) -> None:
        self._market.late_ms[self._instrument(symbol)] = _time_ms(time)

    def _instrument(self, symbol: str) -> int:
        names = self._exchange.scale.instruments
        at = self._exchange.scale.index.get(legal_symbol(symbol))
        if at is None:
            listed = ", ".join(names[:20]) + (", …" if len(names) > 20 else "")
            raise ValueError(f"the exchange has no symbol {symbol[:60]!r}; it lists {listed}")
        return at

    # Faults of the whole exchange

    def _deposit(self, asset: str, amount: str) -> None:
        self._transfer(asset, amount, 1)

    def _withdraw(self, asset: str, amount: str) -> None:
        self._transfer(asset, amount, -1)

    def _transfer(self, asset: str, amount: str, sign: int) -> None:
        exchange, scale = self._exchange, self._exchange.scale
        (account,) = exchange.accounts.values()
        bases = [exchange.assets.name(at) for at in range(len(scale.instruments))]
        if asset == scale.quote_asset:
            unit, free = scale.quantum, account.cash - account.locked_cash(exchange.settings)
        elif asset in bases:
            at = bases.index(asset)
            unit = scale.lots[at]
            free = account.base[at] + exchange.assets.extra_lots(account, at) - account.locked_base(at)
        else:
            listed = ", ".join([scale.quote_asset, *bases[:20]])
            raise ValueError(f"the exchange trades no asset {asset[:60]!r}; it trades {listed}")
        count = _count(amount, unit, "amount")
        if sign < 0 and count > free and exchange.settings.account is AccountKind.SPOT:
            raise ValueError(f"cannot withdraw {unit.text(count)} {asset}: only {unit.text(free)} is free")
        if asset == scale.quote_asset:
            exchange.move_cash(account.owner, sign * count, self._now_ms())
        else:
            exchange.credit(account.owner, asset, sign * int((count * unit.step).scaleb(8)), self._now_ms())

    def _lag(self, time: str) -> None:
        self._market.lag_ms = self._api.histories.lag_ms = _time_ms(time)

    def _clock_ahead(self, time: str, over: str = "0s") -> None:
        self._clock.move(_time_ms(time), _time_ms(over))

    def _clock_behind(self, time: str, over: str = "0s") -> None:
        self._clock.move(-_time_ms(time), _time_ms(over))

    def _refuse_streams(self, time: str) -> None:
        refused_ms = _time_ms(time)
        self._rest.streams_refused_until_ms = self._now_ms() + refused_ms
        if refused_ms:
            self._server.cut_streams()

    def _throttle(self, time: str) -> None:
        assert self._api.limits is not None
        self._api.limits.throttled_until_ms = self._now_ms() + _time_ms(time)

    def _shutdown(self, notice: str = "10s") -> None:
        notice_s = _time_ms(notice) / 1e3
        if not self.has_started:
            raise ValueError("a shutdown can only be injected during the run; see also --shutdown-every")
        if self._is_shutting_down:
            raise ValueError("a shutdown is already announced; wait until it is over")
        self._shutdown_task = asyncio.create_task(self._server.shut_down(notice_s))

    @property
    def _is_shutting_down(self) -> bool:
        return self._shutdown_task is not None and not self._shutdown_task.done()


class ConditionControl:
    """Adds a condition's latency to the configured one. Nothing is stored: the swarm repeats it after a restart."""

    def __init__(self, faults: FaultSource, api_key: str) -> None:
        self._faults = faults
        self._configured = faults.injection
        self._api_key = api_key

    def answer(self, request: RestRequest) -> HttpAnswer:
        """Respond to a `/control` request, which must be a POST with the name of a condition as its body."""
        if request.method != "POST":
            return 404, as_json({"msg": "a session's venue only accepts a POST with a condition"}), {}
        if not hmac.compare_digest(request.headers.get("x-mbx-apikey", "").encode(), self._api_key.encode()):
            return 401, as_json({"msg": "send the venue's API key in the header X-MBX-APIKEY"}), {}
        try:
            condition = Condition(request.body.decode())
        except ValueError:
            return 400, as_json({"msg": f"unknown condition; expected one of: {', '.join(Condition)}"}), {}
        latency_ms = min(self._configured.latency_ms + condition.effect.venue_latency_ms, LATENCY_MS_MAX)
        self._faults.injection = replace(self._configured, latency_ms=latency_ms)
        return 200, as_json({"latencyMs": latency_ms}), {}


def _time_ms(text: str) -> int:
    found_ms = 0 if text == "0" else length_ms(text[:40])
    if found_ms > TIME_MS_MAX:
        raise ValueError(f"the duration {text} is too long; the limit is 1d")
    return found_ms


def _count(text: str, unit: DecimalScale, what: str) -> int:
    try:
        count = Decimal(text[:40]) / unit.step
        if 1 <= count <= SIZE_MAX and count == int(count):
            return int(count)
    except ArithmeticError:
        pass
    raise ValueError(
        f"invalid {what} {text[:40]!r}: expected a multiple of {unit.text(1)}, the smallest unit of the recorded data, "
        f"up to {unit.text(SIZE_MAX)}"
    )
