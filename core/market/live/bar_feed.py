"""Keeps bars up to date from an exchange's stream, and fills gaps with requests, for each instrument separately.

A bar is empty only if a response lists bars before and after it. Any other missing bar stays unknown.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final

from core.market.layout import HISTORY
from core.market.live.link import keep_linked
from core.market.live.listing_watch import ListingWatch
from core.market.live.live_bars import Bar, LiveBars
from core.market.live.live_market import LiveMarket
from core.market.live.quiet_period import QUIET
from core.market.live.source import MarketSource, OpenedBar, SourceError, UnknownSymbolError
from net.tasks import cancel_all

LOOK_S: Final = 0.1
LATE_MS: Final = 1_000
"""A bar is requested if the stream has not delivered it this long after it was due."""
PAGE_ROWS: Final = 900
STEPS_AWAITED_MAX: Final = 5
FULL_PAGE_ROWS: Final = 50
"""If a response holds at least this many new bars, the next page is requested immediately."""
ANCHOR_STEPS_MAX: Final = 20
"""How many steps before a gap a request may start, in order to include a bar that the exchange lists."""
UNHURRIED_MS: Final = 5_000
"""Interval between requests for one instrument if steps are so short that a requested bar arrives too late to trade."""
FIRST_RETRY_MS: Final = 600
RETRY_MS_MAX: Final = 30_000
"""Longest back-off between requests. While other instruments get their bars, it can grow to a quarter of a step."""
PATIENCE_MS: Final = 60_000
"""How long a bar may be missing from the exchange's responses before the feed stops waiting for it."""
GRACE_MS_MAX: Final = 5_000
"""Longest wait for a step's other bars once its first has arrived. A quarter of a step applies if that is shorter."""
PROBATION_STEPS: Final = 2
"""After an instrument was late, steps wait for it again only once this many consecutive bars were on time."""
PROBATION_STEP_MS_MAX: Final = 10_000
"""Longer steps wait for every instrument, because a step left out costs more than the wait."""
_STEPS_KEPT: Final = 8
_LAG_STEPS_MIN: Final = 5
"""More steps than a feed catches up with when it starts."""
CONNECTING: Final = "connecting"
"""The feed's `problem` until its first connection succeeds or fails."""
SLOW_REQUEST_S: Final = 1.0
"""After this long, a pending request stops holding up the requests for other instruments."""


@dataclass(slots=True)
class Gap:
    """Tracks one instrument's missing bars, and decides when to request them again. Times are the exchange's."""

    step_ms: int
    first: int = 0
    """The first step whose bar is missing and may still be fetched."""
    examined: int = 0
    """Before this step, every missing bar was requested in vain, or the nodes agreed that it is unknown."""
    complete: int = 0
    """Before this step, every bar has either arrived or been given up for now (see `examined`)."""
    due_ms: int = 0
    stalled_ms: int | None = None
    """The time since which requests have returned no bars; None if they are not stalled."""
    is_in_outage: bool = False
    """Whether the latest request was in vain while no other instrument had the missing bar either."""
    _retry_ms: int = FIRST_RETRY_MS

    def restart(self, due_ms: int = 0) -> None:
        """Reset the retry back-off, and make the next request for missing bars due at `due_ms` (by default at once)."""
        self.due_ms, self.stalled_ms, self._retry_ms = due_ms, None, FIRST_RETRY_MS

    def end_outage(self) -> None:
        """Make the next request due at once, if an outage was the reason for the back-off."""
        if self.is_in_outage:
            self.due_ms = 0
            self._retry_ms = FIRST_RETRY_MS

    def back_off(self, now_ms: int, *, is_outage: bool) -> None:
        self.is_in_outage = is_outage
        if is_outage:  # The step is still undecided, so every stop waits for this request.
            self._retry_ms = min(self._retry_ms, RETRY_MS_MAX)
        self.due_ms = now_ms + self._retry_ms
        self._retry_ms = min(3 * self._retry_ms, max(RETRY_MS_MAX, self.step_ms // 4))

    def stall(self, now_ms: int, until: int) -> None:
        """Record that a request for the steps before `until` returned no bars, although the exchange is responding."""
        self.examined = max(self.examined, until)
        if self.stalled_ms is None:
            self.stalled_ms = now_ms

    def lost_until(self, now_ms: int, step_now: int, *, is_halted: bool) -> int:
        """Return the first step whose bar is still worth waiting for. Earlier missing bars count as lost."""
        patience = max(2, PATIENCE_MS // self.step_ms)
        if self.stalled_ms is None or not (is_halted or now_ms - self.stalled_ms >= patience * self.step_ms):
            return self.first
        return max(self.first, self.examined if is_halted else min(self.examined, step_now - patience))


class Punctuality:
    """Decides how long a step waits for each instrument's bar. Times are the exchange's.

    The wait starts with the step's first bar, so a delay that all symbols share makes none of them late. A short step
    does not wait for an instrument that was late just before, so one slow symbol cannot delay the others every time.
    """

    def __init__(self, market: LiveMarket) -> None:
        self._market = market
        self._grace_ms = min(market.step_ms // 4, GRACE_MS_MAX)
        self._steps: dict[int, tuple[int, set[int]]] = {}
        """By recent step that has a bar: (deadline for its other bars, instruments that met the deadline)."""

    def arrived(self, step: int, instrument: int, now_ms: int) -> None:
        self.all_arrived(step, (instrument,), now_ms)

    def all_arrived(self, step: int, instruments: Iterable[int], now_ms: int) -> None:
        if step not in self._steps:
            self._steps[step] = max(now_ms, self._market.closing_ms(step)) + self._grace_ms, set()
        deadline_ms, on_time = self._steps[step]
        if now_ms <= deadline_ms:
            on_time.update(instruments)
        if len(self._steps) > _STEPS_KEPT:
            del self._steps[min(self._steps)]

    def deadline_ms(self, step: int) -> int | None:
        """Return when the wait for a step's bars ends; None until the first has arrived."""
        return self._steps[step][0] if step in self._steps else None

    def first_bar_ms(self, step: int) -> int | None:
        """Return when the wait for a step's other bars began; None until the first has arrived."""
        return self._steps[step][0] - self._grace_ms if step in self._steps else None

    @property
    def lag_ms(self) -> int | None:
        """The least time from a close to the step's first bar over the recent steps; None if there are too few."""
        if len(self._steps) < _LAG_STEPS_MIN:
            return None
        first_bars_ms = {step: deadline_ms - self._grace_ms for step, (deadline_ms, _) in self._steps.items()}
        return min(first_ms - self._market.closing_ms(step) for step, first_ms in first_bars_ms.items())

    def is_awaited(self, step: int, instrument: int) -> bool:
        if self._market.step_ms > PROBATION_STEP_MS_MAX:
            return True
        before = (self._steps.get(earlier) for earlier in range(step - PROBATION_STEPS, step))
        return all(each is None or instrument in each[1] for each in before)

    def was_on_time(self, step: int, instrument: int) -> bool:
        return step in self._steps and instrument in self._steps[step][1]


class BarFeed:
    """Fills `LiveBars` from the exchange's bar stream, and requests the bars that the stream misses."""

    def __init__(
        self,
        market: LiveMarket,
        source: MarketSource,
        bars: LiveBars,
        event: Callable[[str], None],
        wanted: Callable[[], int] | None = None,
        history: int = HISTORY,
        listings: ListingWatch | None = None,
    ) -> None:
        """`event` receives status messages, such as the loss and recovery of the connection.

        `wanted()` returns the earliest step whose bars are needed, by default `history` steps back. `run` also runs
        `listings`.
        """
        self._market = market
        self._source = source
        self._bars = bars
        self._event = event
        self._wanted = wanted or (lambda: self.newest_closed() - history)
        self.listings = listings
        self.punctuality = Punctuality(market)
        self._instruments = range(len(market.traded.symbols))
        self._gaps = [Gap(market.step_ms) for _ in self._instruments]
        self._running = market.step_at(self.now_ms())
        """The highest step that the clock has reached."""
        self._requests: dict[int, asyncio.Task[None]] = {}
        self._paused_until_s = 0.0
        self._heard_s = 0.0
        self._changed = asyncio.Event()
        self._has_shifted_bars = False
        self._priceless: set[int] = set()
        """Instruments for which the warning about a bar without prices has been issued."""
        self.problem = CONNECTING
        """Why no data is arriving; empty while it is."""
        self.pass_on: Callable[[Callable[[Bar], None], Bar], None] = lambda take, bar: take(bar)
        """Lets an injected fault change, delay or drop each bar."""

    # Time

    @property
    def source(self) -> MarketSource:
        return self._source

    def now_ms(self) -> int:
        return self._source.clock.now_ms()

    def is_far_ahead(self, step: int) -> bool:
        """Return whether a step is too far ahead to wait for, as happens after the clock is corrected backwards."""
        return step > self.newest_closed() + STEPS_AWAITED_MAX

    def newest_closed(self) -> int:
        return self._market.step_at(self.now_ms()) - 1

    @property
    def age_s(self) -> float:
        """Seconds since the last message from the exchange; 0 before the first."""
        return time.monotonic() - self._heard_s if self._heard_s else 0.0

    # BarTeller

    def heard(self) -> None:
        self._heard_s = time.monotonic()
        if self.problem:
            self._event("receiving prices again" if self.problem != CONNECTING else "receiving prices")
            self.problem = ""
            self._end_outage()

    def closed(self, instrument: int, opened: OpenedBar) -> None:
        step = self._step_of(opened)
        if step is not None:
            earlier = self._bars.bar(self._bars.first + step, instrument) if step == self.newest_closed() else None
            if earlier not in (None, opened.bar):
                symbol = self._market.traded.symbols[instrument]
                self._event(f"step {step}: the exchange changed the bar of {symbol} after it had counted as final")
            self._compare_with_previous(step, instrument, opened.bar)
            self._offer(step, instrument, opened)

    def closed_together(self, opening_ms: int, bars: Mapping[int, Bar]) -> None:
        """Handle bars of one step like `closed`, but store those that are on time and follow no gap in one write."""
        now_ms, step = self.now_ms(), self._market.step_at(opening_ms)
        is_current = step == self._market.step_at(now_ms) - 1 and opening_ms == self._market.opening_ms(step)
        is_current = is_current and 0 <= step - self._wanted() < self._bars.rows_kept
        passed: dict[int, Bar] = {}
        is_collecting = True

        def take(instrument: int, bar: Bar) -> None:
            if is_collecting:
                passed[instrument] = bar
            else:  # An injected fault has delayed the bar.
                self._take(step, instrument, bar)

        for instrument, bar in bars.items():
            gap = self._gaps[instrument]
            if not (is_current and gap.first == gap.complete == step and min(bar[:4]) > 0 and bar[4] >= 0):
                self.closed(instrument, OpenedBar(opening_ms, bar))
                continue
            if not bar[4] or gap.due_ms > now_ms or self._is_halted(instrument):
                self._compare_with_previous(step, instrument, bar)
            self.pass_on(partial(take, instrument), bar)
        is_collecting = False
        if not (passed and self._bars.put_newest(self._bars.first + step, passed)):
            for instrument, bar in passed.items():
                self._take(step, instrument, bar)
            return
        for instrument in passed:
            gap = self._gaps[instrument]
            gap.first = gap.complete = step + 1
            gap.restart(gap.due_ms if gap.stalled_ms is None else 0)
        self.punctuality.all_arrived(step, passed, now_ms)
        QUIET.rouse()
        self._changed.set()

    def _compare_with_previous(self, step: int, instrument: int, bar: Bar) -> None:
        """Request missing bars at once if a streamed bar ends a gap, and the symbol's status if it may have changed."""
        before = self._bars.bar(self._bars.first + step - 1, instrument) if step >= 0 else None
        if before is None:
            self._gaps[instrument].restart()
        if self.listings is not None:
            # Binance streams empty bars during a HALT, so an empty bar may indicate a halt, but not its end.
            if self._is_halted(instrument):
                if bar[4] or before is None:
                    self.listings.doubt(instrument, "trade" if bar[4] else "bar", may_be_back=True)
            elif not bar[4] and (before is None or not before[4]):
                self.listings.doubt(instrument, "no trade")

    def _step_of(self, opened: OpenedBar) -> int | None:
        """Return the step of a bar, or None if the bar is not aligned with the session's steps."""
        step = self._market.step_at(opened.opening_ms)
        shift_ms = opened.opening_ms - self._market.opening_ms(step)
        if shift_ms and not self._has_shifted_bars:
            self._has_shifted_bars = True
            self._event(f"ignoring bars that start {shift_ms / 1e3:g} s after this session's steps do")
        return None if shift_ms else step

    def _offer(self, step: int, instrument: int, opened: OpenedBar) -> None:
        if not opened.has_prices:
            if instrument not in self._priceless:
                self._priceless.add(instrument)
                self._event(f"ignoring bars of {self._market.traded.symbols[instrument]} that have no positive price")
        # A bar further ahead would evict a bar that is still needed from the ring buffer.
        elif step < self._wanted() + self._bars.rows_kept:
            self.pass_on(lambda passed: self._take(step, instrument, passed), opened.bar)

    def _take(self, step: int, instrument: int, bar: Bar) -> None:
        if self._bars.put(self._bars.first + step, instrument, bar):
            QUIET.rouse()
            self._advance(instrument)
            self._changed.set()

    # Availability

    def _advance(self, instrument: int) -> Gap:
        """Update and return an instrument's record of missing bars, and report newly arrived bars to `punctuality`."""
        gap, bars, wanted = self._gaps[instrument], self._bars, max(self._wanted(), 0)
        before, gap.first = gap.first, max(gap.first, wanted)
        while not bars.lacks(bars.first + gap.first, instrument):
            gap.first += 1
        gap.complete = max(gap.complete, gap.first, gap.examined)
        while not bars.lacks(bars.first + gap.complete, instrument):
            gap.complete += 1
        now_ms = self.now_ms()
        running = self._market.step_at(now_ms)
        if gap.first > before and gap.first >= running:
            gap.restart(gap.due_ms if gap.stalled_ms is None else 0)
        for step in range(max(0, running - 2), min(gap.complete, running + 2)):
            if not bars.lacks(bars.first + step, instrument):
                self.punctuality.arrived(step, instrument, now_ms)
        return gap

    def _is_halted(self, instrument: int) -> bool:
        listings = self.listings
        return listings is not None and bool(listings.obstacles[instrument]) and listings.knows(instrument)

    def is_ready(self, step: int, instrument: int) -> bool:
        """Return whether an instrument's bar has arrived, and every earlier missing bar was requested at least once."""
        return step < self._gaps[instrument].complete and not self._bars.lacks(self._bars.first + step, instrument)

    def has(self, step: int) -> bool:
        return self._bars.is_whole(self._bars.first + step) and step < min([gap.complete for gap in self._gaps])

    def is_settled(self, step: int, also: Collection[int] = ()) -> bool:
        """Return whether a step has some bars and need not wait for more.

        The step waits for the instruments in `also` even if they were late recently.
        """
        if self.has(step):
            return True
        if (deadline_ms := self.punctuality.deadline_ms(step)) is None:
            return False
        missing = (instrument for instrument in self._instruments if not self.is_ready(step, instrument))
        return self.now_ms() >= deadline_ms or not any(at in also or self._is_awaited(step, at) for at in missing)

    def _is_awaited(self, step: int, instrument: int) -> bool:
        return self.punctuality.is_awaited(step, instrument) and not self._is_halted(instrument)

    def lost_until(self, instrument: int) -> int:
        """Return the first step whose bar the exchange may still supply. Earlier missing bars count as lost."""
        now_ms, gap = self.now_ms(), self._advance(instrument)
        return gap.lost_until(now_ms, self._market.step_at(now_ms), is_halted=self._is_halted(instrument))

    def is_stalled(self, instrument: int) -> bool:
        """Return whether the latest request for an instrument's missing bars returned none."""
        return self._gaps[instrument].stalled_ms is not None

    def carry(self, step: int) -> None:
        """Fill each missing bar up to `step` with the last known close, so that these steps can be read."""
        self._bars.carry(self._bars.first + max(0, min(step, self._wanted()) - 1), self._bars.first + step + 1)

    def agreed_unknown(self, step: int, instrument: int) -> None:
        """Stop later steps from waiting for a bar that the nodes have agreed to treat as missing.

        The feed still requests the bar from the exchange.
        """
        gap = self._advance(instrument)
        if gap.complete == step:
            gap.examined = step + 1
            self._advance(instrument)

    def woken(self) -> None:
        """Update the gaps and wake waiting tasks after other code has stored bars in `LiveBars`."""
        for instrument in self._instruments:
            self._advance(instrument)
        self._changed.set()

    # Waiting

    async def until_settled(self, step: int, closing_ms: int, also: Collection[int] = ()) -> bool:
        """Wait for the bars of `step` until `is_settled(step, also)` holds, and return True.

        Return False if none of its bars has arrived by `closing_ms`, or if the step is too far in the future.
        """
        while not self.is_settled(step, also):
            if self.is_far_ahead(step):
                return False
            deadline_ms = self.punctuality.deadline_ms(step)
            if not await self._wait(deadline_ms or closing_ms) and deadline_ms is None:
                return False
        return True

    async def until_true(self, condition: Callable[[], bool], until_ms: int) -> bool:
        """Wait until `condition` holds, checking it whenever bars arrive. Return False if `until_ms` passes first."""
        while not condition():
            if not await self._wait(until_ms):
                return False
        return True

    async def _wait(self, until_ms: int) -> bool:
        """Wait for the next change, at most until `until_ms`. Return False if that time had already passed."""
        left_s = (until_ms - self.now_ms()) / 1e3
        if left_s <= 0.0:
            return False
        self._changed.clear()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(left_s):
                await self._changed.wait()
        return True

    # Connection

    async def run(self) -> None:
        """Follow the stream and request missing bars until cancelled."""
        if self._market.facts.get("requests_bars"):
            self._event(
                f"the bars of {self._market.exchange} may change after they are traded; start the bot again with "
                "another exchange's prices in --market"
            )
        tasks = [asyncio.create_task(self._ask_forever())]
        if self.listings is not None:
            tasks.append(asyncio.create_task(self.listings.run()))
        try:
            await keep_linked(lambda: self._source.follow_bars(self), self._lost)
        finally:
            await cancel_all(*tasks, *self._requests.values())
            await self._source.close()

    def _lost(self, reason: str) -> None:
        if self.problem != reason:
            self._event(f"no prices: {reason}")
        self.problem = reason

    # Requests

    async def _ask_forever(self) -> None:
        while True:
            await QUIET.doze(LOOK_S)
            self._follow_clock()
            await self._ask_for_missing()

    def _follow_clock(self) -> None:
        """Restart the tracking of missing bars if the clock was set back, so that repeated steps are not skipped."""
        running = self._market.step_at(self.now_ms())
        if running < self._running - 1:
            self._running, self._gaps = running, [Gap(self._market.step_ms) for _ in self._instruments]
            self.woken()
        self._running = max(self._running, running)

    async def _ask_for_missing(self) -> None:
        """Request the bars that the stream has not delivered in time, one instrument after another."""
        late_ms = self._source.settling_ms + LATE_MS
        if min([gap.first for gap in self._gaps]) >= self._market.step_at(self.now_ms() - late_ms):
            return
        for instrument in self._instruments:
            now_ms, gap = self.now_ms(), self._gaps[instrument]
            last = self._market.step_at(now_ms - late_ms) - 1
            if gap.first > last or self._advance(instrument).first > last:
                continue
            if now_ms >= gap.due_ms and time.monotonic() >= self._paused_until_s and instrument not in self._requests:
                request = self._requests[instrument] = asyncio.create_task(self._fill(instrument, last))
                await asyncio.wait({request}, timeout=SLOW_REQUEST_S)
            is_overdue = self._bars.lacks(self._bars.first + last, instrument) and not self._is_halted(instrument)
            if is_overdue and self.listings is not None:
                self.listings.doubt(instrument, "no bar")

    async def _fill(self, instrument: int, last: int) -> None:
        """Request a page of an instrument's missing bars up to step `last`, and schedule the next request."""
        gap = self._gaps[instrument]
        missing, first = gap.first, self._anchor(instrument, gap.first)
        try:
            await self.ask(instrument, first, min(last + 1 - first, PAGE_ROWS))
        except SourceError as error:
            self._paused_until_s = max(self._paused_until_s, time.monotonic() + error.wait_s)
            if isinstance(error, UnknownSymbolError) and self.listings is not None:
                self.listings.delisted(instrument)
            if not error.wait_s:
                is_behind = self._is_behind_others(gap)
                # A request that was sent during an outage can time out after it, which says nothing about the symbol.
                if is_behind and not gap.is_in_outage:
                    gap.stall(self.now_ms(), last + 1)
                gap.back_off(self.now_ms(), is_outage=not is_behind)
        else:
            now_ms, gained = self.now_ms(), self._advance(instrument).first - missing
            if gained and gap.is_in_outage:
                gap.is_in_outage = False
                self._end_outage()
            if gained >= FULL_PAGE_ROWS:
                gap.restart()
            elif gained:
                is_streamed = not self._bars.lacks(self._bars.first + self.newest_closed(), instrument)
                gap.restart(0 if is_streamed or self._market.step_ms > LATE_MS else now_ms + UNHURRIED_MS)
                gap.examined = max(gap.examined, last + 1)
            else:
                gap.back_off(now_ms, is_outage=not self._is_behind_others(gap))
                gap.stall(now_ms, last + 1)
        finally:
            del self._requests[instrument]
        self._advance(instrument)
        self._changed.set()

    def _is_behind_others(self, gap: Gap) -> bool:
        return any(other.first > gap.first for other in self._gaps)

    def _end_outage(self) -> None:
        """Request all missing bars now, because a step waits only briefly once its first bar has arrived."""
        for gap in self._gaps:
            gap.end_outage()

    def _anchor(self, instrument: int, missing: int) -> int:
        """Return the last step with a trade before step `missing`. A request for the missing bar should start there.

        A response proves that an omitted bar is empty only if it includes an earlier bar.
        """
        for step in range(missing - 1, missing - ANCHOR_STEPS_MAX, -1):
            bar = self._bars.bar(self._bars.first + step, instrument)
            if bar is None or bar[4]:
                return step
        return missing - 1

    async def ask(self, instrument: int, first: int, count: int) -> None:
        """Request `count` steps of an instrument, starting at `first`, and store the bars. Raises SourceError."""
        page = await self._source.bars(instrument, self._market.opening_ms(first), count)
        steps = [self._step_of(opened) for opened in page.bars]
        if None in steps:
            return
        listed = {step: opened for step, opened in zip(steps, page.bars, strict=True) if step is not None}
        gap, bars = self._gaps[instrument], self._bars
        begin = min(listed, default=first + count)
        stop = min(first + count, max(self._market.step_at(page.until_ms), max(listed, default=first) + 1))
        for step in range(max(first, begin), stop):
            if step in listed:
                self._offer(step, instrument, listed[step])
            elif bars.lacks(bars.first + step, instrument) and step < self._wanted() + self._bars.rows_kept:
                bars.put_empty(bars.first + step, instrument)
        if first <= gap.first:
            if listed and stop > gap.first:  # the exchange has no data before the first bar it listed
                gap.first = max(gap.first, min(begin, stop))
            elif page.searched_ms:  # the gap is too long for one response to include both ends
                gap.first = max(gap.first, self._market.step_at(page.searched_ms))
        self._advance(instrument)
        self._changed.set()
