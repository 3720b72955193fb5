"""`tradetui doctor --market`: checks a live market against its exchange, without storing or trading anything."""

from __future__ import annotations

import asyncio
import time

from rich.console import Console

from core.commands.doctor.venue import Finding, print_findings, readiness_findings
from core.commands.launch.readiness import market_readiness
from core.market.intervals import length_ms
from core.market.live.exchange_clock import SKEW_LIMIT_MS, skew_text
from core.market.live.live_market import LiveMarket, parse_market
from core.market.live.opening import source_of
from core.market.live.source import MarketSource, OpenedBar, SourceError
from core.model.market.errors import MarketDataError
from core.session.settings import ConfigError, Settings
from core.strategy.trial.check import check_strategies

LISTEN_S = 5.0
SNAPSHOT_MS = 500
"""Some streams begin with a snapshot of older bars, which all arrive within this time."""
SHORTEST = "1s"
"""Bar length used to measure a Binance stream's delay. It is short, so that the check need not wait long for a bar."""


def doctor_market(settings: Settings, console: Console) -> bool:
    """Check the exchange of `settings.market` and print a table. Return True if all its symbols can be traded now."""
    title = f"tradetui doctor --market: {settings.market} {settings.price_address}".rstrip()
    return print_findings(title, asyncio.run(_findings(settings)), console)


async def _findings(settings: Settings) -> list[Finding]:
    choice, found = parse_market(settings.market), list[Finding]()
    try:
        source = source_of(choice.exchange, settings.price_address, step=settings.step)
    except SourceError as error:
        return [("exchange", False, str(error))]
    try:
        connection, skew_ms = await _connection(source)
        found += [connection, _clock(skew_ms)]
        symbols = [await _symbol(source, symbol) for symbol in choice.symbols]
        found += [finding for finding, _ in symbols]
    except SourceError as error:
        return [*found, ("connection", False, str(error))]
    finally:
        await source.close()
    # A session can start while some of its symbols are halted, so the remaining checks still apply.
    if not all(is_listed for _, is_listed in symbols):
        return found
    try:
        needs = await asyncio.to_thread(check_strategies, settings)
        opened = await asyncio.to_thread(settings.open_market)
    except (MarketDataError, ConfigError) as error:
        return [*found, ("session", False, str(error))]
    bars = max(opened.bar_counts.values())
    text = f"{bars:,} bars of {settings.step} of history are available, quoted in {opened.market.quote}"
    found.append(("session", True, text))
    found += readiness_findings("session", await asyncio.to_thread(market_readiness, settings, opened, needs))
    return [*found, await _stream(opened.market, skew_ms)]


async def _connection(source: MarketSource) -> tuple[Finding, float]:
    """Return the finding for the connection, and how far the exchange's clock is ahead of the local clock in ms."""
    await source.clock_ms()  # the first request opens the connection
    before_ms = time.time_ns() / 1e6
    there_ms = await source.clock_ms()
    after_ms = time.time_ns() / 1e6
    finding = "connection", True, f"the exchange responds in {after_ms - before_ms:.0f} ms"
    return finding, there_ms - (before_ms + after_ms) / 2


def _clock(skew_ms: float) -> Finding:
    if abs(skew_ms) <= SKEW_LIMIT_MS:
        return "clock", True, f"{skew_ms:+.0f} ms from this machine's clock"
    return "clock", True, f"this machine's clock is {skew_text(-skew_ms)}; a session follows the exchange's clock"


async def _symbol(source: MarketSource, name: str) -> tuple[Finding, bool]:
    """Return the finding for one symbol, and whether the exchange lists it."""
    try:
        (listing,) = await source.listings([name])  # A request for several symbols would not name the bad one.
    except SourceError as error:
        return (name, False, str(error)), False
    if listing.obstacle:
        return (name, False, f"not traded now ({listing.obstacle}); it gets no orders until it trades again"), True
    units = f"ticks of {listing.tick_size:.12g}, lots of {listing.lot_size:.12g}"
    least = f", orders from {listing.notional_min:.12g} {listing.quote}" if listing.notional_min else ""
    fees = f"commission {listing.maker_ppm / 1e6:.4%} as maker, {listing.taker_ppm / 1e6:.4%} as taker"
    return (name, True, f"{units}{least}; {fees}"), True


class _Lateness:
    """A `BarTeller` that measures the longest delay from a bar's close to its arrival, by the exchange's clock."""

    def __init__(self, step: str, instruments: int, skew_ms: float) -> None:
        self._length_ms, self._skew_ms = length_ms(step), skew_ms
        self._missing = set(range(instruments))
        self._began_ms = self._now_ms()
        self._first_ms: dict[int, float] = {}
        self.late_ms = 0.0
        self.has_spoken = False
        self.all_closed = asyncio.Event()

    def _now_ms(self) -> float:
        return time.time_ns() / 1e6 + self._skew_ms

    def heard(self) -> None:
        self.has_spoken = True

    def closed(self, instrument: int, opened: OpenedBar) -> None:
        end_ms, now_ms = opened.opening_ms + self._length_ms, self._now_ms()
        if now_ms - self._first_ms.setdefault(instrument, now_ms) < SNAPSHOT_MS and end_ms < self._began_ms:
            return
        self.late_ms = max(self.late_ms, now_ms - end_ms)
        self._missing.discard(instrument)
        if not self._missing:
            self.all_closed.set()


async def _stream(market: LiveMarket, skew_ms: float) -> Finding:
    step = SHORTEST if market.exchange == "binance" else market.step
    source = source_of(market.exchange, market.address, market.traded, step, facts=market.facts)
    told = _Lateness(step, len(market.traded.symbols), skew_ms)
    following = asyncio.create_task(source.follow_bars(told))
    closing = asyncio.create_task(told.all_closed.wait())
    done, _ = await asyncio.wait((following, closing), timeout=LISTEN_S, return_when=asyncio.FIRST_COMPLETED)
    for task in (following, closing):
        task.cancel()
    ended, _ = await asyncio.gather(following, closing, return_exceptions=True)
    await source.close()
    if following in done:
        return "stream", False, str(ended)
    if closing not in done:
        text = f"the stream sends data, but not every symbol had a bar of {step} that closed within {LISTEN_S:g} s"
        return "stream", told.has_spoken, text if told.has_spoken else f"the stream sent nothing within {LISTEN_S:g} s"
    text = f"bars arrive {told.late_ms:.0f} ms after they close"
    in_time = told.late_ms < market.step_ms
    return "stream", in_time, text if in_time else f"{text}: steps of {market.step} would be missed"
