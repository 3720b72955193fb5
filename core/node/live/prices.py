"""A node's live market prices: the current step, and which bars to trust.

An instrument that is late, halted or delisted has an absent bar at a step, which names the cause. Peers compare it with
their own view like any other bar, so a leader cannot change an instrument's state against f + 1 of them.
"""

from __future__ import annotations

import asyncio
import struct
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from itertools import compress
from typing import Any, Final, TypeVar

import numpy as np
from numpy.typing import NDArray

from core.market.feed import BOOK_LEVELS
from core.market.live.bar_feed import BarFeed
from core.market.live.books import NO_BOOK, LiveBooks
from core.market.live.late_bars import LATE_BARS_WARNING, LateBars
from core.market.live.listing_watch import ListingWatch
from core.market.live.live_bars import Bar, LiveBars
from core.market.live.live_market import LiveMarket
from core.market.live.opening import source_for
from core.market.live.pause import Pause
from core.model.instrument_state import Cause
from core.model.node_status import MarketStatus
from core.model.proposals import BAR_DTYPE, absent_bar, bar_rows, is_absent, veto_quorum
from core.model.records import Fault, Severity
from core.model.state.agreed_bars import BARS_KEPT, AgreedBars
from core.model.state.due_targets import LONG_BAR_MS
from core.model.state.entries import SignedOpinions
from core.node.agreement import LeadershipLostError, fail_waiters
from core.node.context import NodeContext
from core.node.faults import FaultyWire
from core.node.instruments_out import RECENT_STEPS
from core.node.live.feed_health import FeedHealth
from core.node.live.own_view import LATE_MS_MAX, OwnView
from core.node.opinions import OpinionKind, Opinions
from core.node.optimistic.bar_check import BarCheck
from core.node.prices import Prices, StepBars
from core.strategy.plan.basis import Basis
from core.strategy.plan.missed_bars import MissedBars, extremes_of
from core.strategy.trader import Trader
from net.messages import Application, Channel

WRONG_BY: Final = 0.01
"""Relative error that `Fault.WRONG_PRICES` adds to each price."""
LATE_STEPS: Final = 2
"""Delay of the prices under `Fault.LATE_PRICES`, in steps."""
BARS_ASKED_MAX: Final = 10_000
"""Maximum number of bars in one opinion request (500 kB). After a longer gap, only the latest steps are compared."""
ASK_AGAIN_S: Final = 10.0
"""Minimum interval between refetches of disputed bars, so that a lying leader cannot get its peers rate-limited."""
STEPS_AHEAD_MAX: Final = 2
"""How many steps an opinion request may be ahead of the current step, by this node's estimate of the exchange's
time."""
_STATES: Final = {cause: cause.state.value for cause in Cause}
_WANTED: Final = struct.Struct("<Q")  # the first step wanted; the message's `step` is the last
_Result = TypeVar("_Result")


class StepMissedError(RuntimeError):
    """No quorum responded to a step's opinion request in time. Nothing more is proposed for that step."""


class LivePrices(Prices):
    """Decides which live bars a node uses: those from its own feed, or those that its peers agree on."""

    is_live = True

    def __init__(
        self,
        context: NodeContext,
        *,
        market: LiveMarket,
        feed: BarFeed,
        bars: LiveBars,
        trader: Trader,
        wire: FaultyWire,
        pause: Pause,
    ) -> None:
        super().__init__(context.state)
        self._market = market
        self._feed = feed
        self.source = feed.source
        self._bars = bars
        self._trader = trader
        self._wire = wire
        self._context = context
        self._events = context.events
        self._instruments = range(len(market.traded.symbols))
        self._own = OwnView(market, feed, context.state)
        self._health = FeedHealth(context, market=market, feed=feed, bars=bars, pause=pause)
        self._told: dict[int, set[tuple[int, ...]]] = {}
        """The BAR_DTYPE rows that each peer returned for the step `_asked_about`."""
        self._asked_about = -1
        self._leading: tuple[int, list[Cause]] = (-1, [])
        """The step that this node last began as leader, and for each instrument the reason why it is not traded
        then."""
        self._overruled: tuple[int, dict[int, Cause]] = (-1, {})
        self._prepared = (-1, b"")
        """The step that the trader was last prepared for, and which of that step's bars were known, unless all were."""
        self._built = (-1, b""), np.zeros(0, BAR_DTYPE)
        """The step and the bars that `_rows` last converted, and the result. A cycle needs it several times."""
        self._reported = [Cause.NONE for _ in self._instruments]
        self._last_opposed = -RECENT_STEPS - 1
        self._ask_again_s = 0.0
        self._first_answered: asyncio.Future[None] | None = None
        """Resolves when a quorum has responded to a step's first request. No batch is proposed before that."""
        self.bar_check = BarCheck(context.state, lambda step: self._rows(step, step))
        self._missed = MissedBars(market, feed.source, bars, context.state, context.events.add)
        self._late = LateBars(market, bars)
        self._missed_closes: dict[int, list[int]] = {}
        """By held instrument, the closes that passed undecided before the step in `_leading`."""
        feed.pass_on = self._pass_on
        trader.live.states = lambda step: [_STATES[cause] for cause in self._causes(step)]
        trader.live.missed = self._find_missed_closes

    @property
    def _agreed(self) -> AgreedBars:
        assert self._state.live_bars is not None
        return self._state.live_bars

    def _pass_on(self, take: Callable[[Bar], None], bar: Bar) -> None:
        """Pass `bar` to `take`, but altered, late or never if a price fault is injected."""
        fault = self._wire.fault
        if fault is Fault.WRONG_PRICES:
            first, high, low, close = (round(price * (1 + WRONG_BY)) + 1 for price in bar[:4])
            take((first, high, low, close, bar[4]))
        elif fault is Fault.LATE_PRICES:
            asyncio.get_running_loop().call_later(LATE_STEPS * self._market.step_ms / 1e3, take, bar)
        elif fault is not Fault.NO_PRICES:
            take(bar)

    async def run(self) -> None:
        """Receive bars from the exchange until cancelled."""
        self._own.started_at = self._feed.newest_closed()
        self.restored()
        await self._feed.run()

    async def follow_books(self, pause: Pause) -> None:
        """Follow the exchange's order books until cancelled, for a strategy that reads them."""

        def lost(reason: str) -> None:
            self._events.add(Severity.WARNING, f"cannot fetch live order books for the strategy: {reason}")

        market = self._market
        books = LiveBooks(source_for(market, pause), len(market.traded.symbols), BOOK_LEVELS, market.step_ms, lost)
        self._trader.live.books = lambda at: NO_BOOK if self._own.listed_cause(at) else books.book(at)
        await books.follow()

    def _causes(self, step: int) -> list[Cause]:
        """Return for each instrument why it is not traded at `step`, or `Cause.NONE` if it is traded.

        The result is frozen once this node, as leader, has begun that step.
        """
        if self._leading[0] == step:
            return self._leading[1]
        return self._own.causes(step)

    def prepare(self, step: int) -> None:
        """Let the trader read up to `step`, including any bars that have arrived since the last call.

        The trader then restarts its step, so never call this during a cycle.
        """
        row = self._bars.first + step
        seen = step, b"" if self._bars.is_whole(row) else self._bars.known(row, row + 1).tobytes()
        if seen != self._prepared:
            self._prepared = seen
            self._feed.carry(step)
            if (revised := self._bars.take_revised()) is not None:
                self._trader.prices_changed(revised - self._bars.first)

    # The leader's side

    async def next_step(self) -> int:
        """Wait until an undecided step has ended and no more of its bars are expected; return the newest such step.

        A step without any bar is returned only if deciding it changes the state of an instrument.
        """
        while True:
            if self._trader.strategies:
                await self._missed.fetch(self._feed.newest_closed())
            newest = self._feed.newest_closed()
            step = newest if newest >= 0 and not self._state.is_decided(newest) else newest + 1
            if step < 0:
                await asyncio.sleep(1.0)
                continue
            if self._state.is_decided(step):  # The clock is behind the log, and may be corrected at any time.
                await asyncio.sleep(min(1.0, self.left_s(step - 1)))
                continue
            is_due = await self._own.until_settled(step, self._own.patience_ms(step)) or await self._without_own_bars(
                step
            )
            if is_due and self._feed.newest_closed() <= step and not self._feed.is_far_ahead(step):
                self.prepare(step)
                imposed = self._overruled[1] if self._overruled[0] == step else {}
                self._leading = step, [imposed.get(at, own) for at, own in enumerate(self._own.causes(step))]
                return step
            # A lost connection has its own warning.
            if not self._feed.problem and self._late.record_skipped(step):
                self._events.add(Severity.WARNING, LATE_BARS_WARNING)

    def due_step(self) -> int | None:
        """Return the newest closed step, if this node has its bars and the log has not decided it."""
        step = self._feed.newest_closed()
        if step < 0 or self._state.is_decided(step):
            return None
        return step if self.has_bars(step) else None

    async def _without_own_bars(self, step: int) -> bool:
        """Request the bars of `step` from the peers, and adopt those on which f + 1 agree.

        Return whether the step can then be decided.
        """
        first = max(0, step + 1 - BARS_KEPT, int(self._state.decided_step.max()) + 1)
        self._told, self._asked_about = {}, step
        message = Application(Channel.OPINION, OpinionKind.BARS_WANTED, 0, step, 0, b"", _WANTED.pack(min(first, step)))
        self._wire.broadcast(self._context.other_voters(), message)
        closing_ms = self._market.closing_ms(step + 1)
        try:
            soon_ms = self._feed.now_ms() + min(self._market.step_ms // 10, LATE_MS_MAX)
            if await self._own.until_settled(step, min(soon_ms, closing_ms)):
                return True
            if self._own.is_outage(step) and self._own.causes(step) != self._agreed.causes:
                return True
            # A peer responds only once it has the bars, which the exchange may publish late.
            pause_ms = min(self._market.step_ms // 4, LATE_MS_MAX)
            while self._feed.now_ms() < closing_ms and not self._feed.is_far_ahead(step):
                self._wire.broadcast(self._context.other_voters(), message)
                if await self._own.until_settled(step, min(self._feed.now_ms() + pause_ms, closing_ms)):
                    return True
            return False
        finally:
            self._asked_about = -1

    def now_ms(self) -> int:
        return self.source.clock.now_ms()

    def _find_missed_closes(self, step: int) -> dict[int, list[int]]:
        """The trader calls this as it reads the books, because a fill may have changed them since `next_step`."""
        led_step, causes = self._leading
        if led_step != step or not self._trader.strategies:
            return {}
        self._missed_closes = self._missed.closes(step, lambda at: not causes[at])
        return self._missed_closes

    def missed_extremes(self, step: int, proposals: NDArray[np.void]) -> tuple[int, ...]:
        if self._leading[0] != step:
            return ()
        return extremes_of(self._missed_closes, proposals)

    def closing_ms(self, step: int) -> int:
        return self._market.closing_ms(step)

    def has_bars(self, step: int) -> bool:
        return (
            step <= self._feed.newest_closed() and self._feed.is_settled(step) and not self._own.awaits_held_bar(step)
        )

    def all_bars(self, step: int) -> NDArray[np.void]:
        return self._rows(step, step)

    async def is_confirmed(self, step: int, delay_s: float = 0.0) -> bool:
        patience_s = min(self._own.patience_ms(step) - self._feed.now_ms(), LATE_MS_MAX) / 1e3
        return await self.bar_check.is_confirmed(step, delay_s, patience_s)

    def shares_clock(self, skew_ms: int) -> bool:
        return self.bar_check.shares_clock(self.now_ms(), skew_ms)

    @property
    def listings(self) -> ListingWatch | None:
        return self._feed.listings

    async def in_time(self, step: int, grace_s: float, deciding: Awaitable[_Result]) -> _Result:
        """Await the decisions of `step` with a timeout, because a peer that lacks the step's bars never responds."""
        self._first_answered = None
        try:
            async with asyncio.timeout(self.left_s(step) + grace_s):
                return await deciding
        except TimeoutError:
            raise StepMissedError(f"step {step} abandoned: no quorum responded before its orders expired") from None

    async def ask(
        self,
        opinions: Opinions,
        step: int,
        proposals: NDArray[np.void],
        bars: NDArray[np.void] | None,
        deadline_ms: int,
        after_index: int,
        is_first: bool,
    ) -> tuple[SignedOpinions, ...]:
        """Gather opinions. A step's first request carries all of the step's bars, and raises StepMissedError unless a
        quorum responds before the next step ends or, with long bars, before `deadline_ms`."""
        if not is_first:
            signed = await opinions.ask(step, proposals, bars, deadline_ms)
            if self._first_answered is not None:
                await self._first_answered
            return signed
        answered = self._first_answered = asyncio.get_running_loop().create_future()
        timeout_s = self.left_s(step)
        problem = "skipped: no quorum responded before the next step ended"
        if timeout_s == 0:
            problem = "skipped: the next bar closed before the proposals were ready; check the strategy and the load"
        elif deadline_ms and self._market.step_ms >= LONG_BAR_MS:
            timeout_s = min(timeout_s, (deadline_ms - self.now_ms()) / 1e3)
            problem = "is postponed: no quorum responded before its orders expired"
        try:
            async with asyncio.timeout(timeout_s):
                signed = await opinions.ask(step, proposals, self.question_of_step(step), deadline_ms)
        except TimeoutError:
            missed = StepMissedError(f"step {step} {problem}")
            fail_waiters([answered], missed)
            raise missed from None
        except BaseException as error:
            cause = error if isinstance(error, Exception) else LeadershipLostError("the cycle was aborted")
            fail_waiters([answered], cause)
            raise
        answered.set_result(None)
        return signed

    def left_s(self, step: int) -> float:
        """Return the seconds left until the step after `step` closes."""
        return max(0.0, (self._market.closing_ms(step + 1) - self._feed.now_ms()) / 1e3)

    def question(self, proposals: NDArray[np.void]) -> NDArray[np.void]:
        step = int(proposals["step"][0])
        rows: NDArray[np.void] = self._rows(step, step).take(proposals["instrument"])
        return rows

    def question_of_step(self, step: int) -> NDArray[np.void]:
        """Return the bars of all instruments at `step`, and of the steps missed since the last decided one."""
        decided = int(self._state.decided_step.max())
        most = min(BARS_KEPT, max(1, BARS_ASKED_MAX // len(self._market.traded.symbols)))
        first = max(decided + 1, step + 1 - most) if decided >= 0 else step
        return self._rows(min(first, step), step)

    def _rows(self, first: int, last: int, causes: list[Cause] | None = None) -> NDArray[np.void]:
        """Return the known bars of steps `first` to `last`.

        An instrument that is not traded at `last` gets a placeholder (`absent_bar`) for that step.
        """
        row, count = self._bars.first, len(self._instruments)
        self._feed.carry(last)
        table = self._bars.table(row + first, row + last + 1)
        causes = causes or self._causes(last)
        for instrument in compress(self._instruments, causes):
            table[-1, instrument] = absent_bar(causes[instrument])
        if first == last:
            if (key := (last, table.tobytes())) != self._built[0]:
                self._built = key, bar_rows(np.array(last), np.arange(count), table[0])
                self._built[1].setflags(write=False)
            return self._built[1]
        steps = np.repeat(np.arange(first, last + 1), count)
        rows = bar_rows(steps, np.tile(np.arange(count), last + 1 - first), table.reshape(-1, 5))
        return rows.compress(self._bars.known(row + first, row + last + 1).ravel() | is_absent(rows))

    def overruled(self, rows: NDArray[np.void]) -> bool:
        """Adopt the bars and instrument states that f + 1 peers returned, and return whether any price differed."""
        step = int(rows["step"].max())
        differing = self._health.steps_differing
        imposed = self._overruled[1] if self._overruled[0] == step else {}
        for _, _, _, _, _, volume, instrument in rows[rows["step"] == step].tolist():
            imposed[instrument] = Cause(-volume) if volume < 0 else Cause.NONE
        self._overruled = step, imposed
        self.adopt(rows[~is_absent(rows)])
        return self._health.steps_differing > differing

    def adopt(self, rows: NDArray[np.void]) -> None:
        """Use these agreed bars (BAR_DTYPE) in place of any that this node received from the exchange."""
        changed = []
        for row in rows.tolist():
            if row[5] < 0:
                self._feed.agreed_unknown(row[0], row[6])
            elif self._put(row):
                changed.append(row[0])
        if changed:
            self._feed.woken()
            self._trader.prices_changed(min(changed))

    def _put(self, row: tuple[int, ...]) -> bool:
        step, first, high, low, close, volume, instrument = row
        was_here = not self._bars.lacks(self._bars.first + step, instrument)
        changed = self._bars.put(self._bars.first + step, instrument, (first, high, low, close, volume), agreed=True)
        if changed and was_here:
            self._health.note_difference(step)
        return changed

    # The peers' side

    async def arrivals(self) -> AsyncIterator[int]:
        """Yield each step once this node has its bars. Skip a step whose bars arrive after the next one closes."""
        step = -1
        while True:
            step = max(0 if self._feed.is_far_ahead(step) else step + 1, self._feed.newest_closed())
            if self._feed.is_far_ahead(step):  # by this machine's clock, the session has not begun
                await asyncio.sleep(1.0)
            if await self._own.until_settled(step, self._market.closing_ms(step + 1)):
                yield step

    def is_too_far(self, step: int) -> bool:
        return False  # `own_bars` checks the step against the exchange's clock

    async def own_bars(self, asked: NDArray[np.void], step: int) -> NDArray[np.void] | None:
        """Wait for this node's own versions of the bars in an opinion request, and return them.

        Return None if they arrive too late, or if no honest node would send this request. Bars that differ from the
        request are fetched again from the exchange first, at most once per `ASK_AGAIN_S`.
        """
        newest = self._feed.newest_closed()
        first = int(asked["step"].min())
        if not (newest - BARS_KEPT <= first and int(asked["step"].max()) == step <= newest + STEPS_AHEAD_MAX):
            return None
        if int(asked["instrument"].max()) >= len(self._market.traded.symbols):
            return None
        is_all_trading = first == step and not any(self._own.causes(step))
        if is_all_trading and not any(self._causes(step)):
            own: NDArray[np.void] = self._rows(step, step).take(asked["instrument"])
            if own.tobytes() == asked.tobytes():
                self.prepare(step)
                return own
        priced = set(asked["instrument"][(asked["step"] == step) & ~is_absent(asked)].tolist())
        is_due = not priced and (
            await self._own.until_settled(step, self._own.patience_ms(step)) or self._own.is_outage(step)
        )
        if not (is_due or await self._own.until_settled(step, self._market.closing_ms(step + 1), priced)):
            return None
        own = self._same_places(asked, step)
        wrong = np.unique(asked["instrument"][(own != asked) & ~is_absent(own) & ~is_absent(asked)]).tolist()
        if wrong and time.monotonic() >= self._ask_again_s:
            self._ask_again_s = time.monotonic() + ASK_AGAIN_S
            again = (self._feed.ask(instrument, first, step + 1 - first) for instrument in wrong)
            await asyncio.gather(*again, return_exceptions=True)
            self._prepared = (-1, b"")
            own = self._same_places(asked, step)
        self.prepare(step)
        return own

    async def step_bars(self, step: int, basis: Basis, proposed: NDArray[np.void] | None) -> StepBars:
        await self._missed.fetch(step)
        self.prepare(step)
        return self.known_bars(step, basis, proposed)

    def known_bars(self, step: int, basis: Basis, proposed: NDArray[np.void] | None = None) -> StepBars:
        """Return `step_bars` without fetching anything, and without disturbing the trader."""
        causes = self._own.causes(step)
        for at, volume in enumerate(() if proposed is None else proposed["volume"].tolist()):
            cause = max(0, -volume)
            if cause != causes[at] and self.bar_check.has_confirmed(step, at, cause):
                causes[at] = Cause(cause)  # the state changed while the leader was computing
        missed = self._missed.closes(step, lambda at: not causes[at], basis)
        return StepBars(self._rows(step, step, causes), causes, missed)

    def _same_places(self, asked: NDArray[np.void], step: int) -> NDArray[np.void]:
        """Return this node's version of each bar in `asked`.

        A bar from before `step` that this node lacks is copied from `asked`.
        """
        row, first = self._bars.first, int(asked["step"].min())
        self._feed.carry(step)
        places = asked["step"] - first, asked["instrument"]
        own = bar_rows(asked["step"], asked["instrument"], self._bars.table(row + first, row + step + 1)[places])
        if first < step:
            is_repeated = (asked["step"] < step) & ~self._bars.known(row + first, row + step + 1)[places]
            own[is_repeated] = asked[is_repeated]
        for at, (number, *_, volume, instrument) in enumerate(asked.tolist()):
            if number == step and (cause := self._judged_cause(step, instrument, max(0, -volume))):
                own[at] = (step, *absent_bar(cause), instrument)
        return own

    def _judged_cause(self, step: int, instrument: int, proposed: int) -> Cause:
        """Return why this node would not trade an instrument at `step`, or `Cause.NONE`.

        `proposed` is the leader's cause. Its NO_BAR is accepted if the leader did not have to wait for the bar.
        """
        own = self._own.cause(step, instrument)
        punctuality = self._feed.punctuality
        if own == proposed:
            return own
        if self.bar_check.has_confirmed(step, instrument, proposed):
            return Cause(proposed)  # the state changed while the leader was computing
        is_punctual = punctuality.is_awaited(step, instrument) and punctuality.was_on_time(step, instrument)
        if proposed == Cause.NO_BAR and not own and not is_punctual:
            return Cause.NO_BAR  # the bar is here now, but the leader did not have to wait for it
        if self._feed.listings is not None and max(own, proposed) > Cause.NO_BAR:
            self._feed.listings.doubt(instrument, "leader", may_be_back=True)
        if not own:
            if step > self._last_opposed + RECENT_STEPS:
                symbol = self._market.traded.symbols[instrument]
                self._events.add(
                    Severity.INFO, f"step {step}: the leader leaves out {symbol}, which this node sees trading"
                )
            self._last_opposed = step
        return own

    def deliver(self, sender: int, message: Application) -> None:
        """Handle a leader's request for missing bars, a peer's response to it, or a digest of a peer's bars."""
        if message.kind == OpinionKind.BARS and message.step == self._asked_about:
            if len(message.body) % BAR_DTYPE.itemsize == 0:
                received: list[Any] = np.frombuffer(message.body, BAR_DTYPE).tolist()
                self._told[sender] = set(received)
                counts = Counter(row for rows in self._told.values() for row in rows)
                enough = veto_quorum(len(self._context.other_voters()) + 1)
                self.adopt(np.array(sorted(row for row, peers in counts.items() if peers >= enough), BAR_DTYPE))
        elif message.kind == OpinionKind.BARS_DIGEST:
            self.bar_check.deliver(sender, message)
        elif message.kind == OpinionKind.LISTING_CHANGED:
            self.bar_check.doubt(self._feed.newest_closed() + 1)
        elif message.kind == OpinionKind.BARS_WANTED and len(message.body) == _WANTED.size:
            first, step = _WANTED.unpack(message.body)[0], message.step
            is_recent = self._feed.newest_closed() - BARS_KEPT <= first <= step < first + BARS_KEPT
            if is_recent and self._feed.punctuality.deadline_ms(step) is not None:
                rows = self._rows(first, step)
                answer = Application(Channel.OPINION, OpinionKind.BARS, 0, step, 0, b"", rows.tobytes())
                self._wire.broadcast((sender,), answer)

    # Following the log

    def decided(self, leads: bool = False) -> None:
        """Adopt the bars of the decisions just applied. If `leads`, report instruments that halt or resume."""
        agreed = self._agreed.newest_bars
        if agreed is None or not self._bars.confirm(self._bars.first + self._agreed.newest_step, agreed):
            self.adopt(self._agreed.rows(1))
        listings, causes, marks = self._feed.listings, self._agreed.causes, self._state.marks
        if any(causes):  # `marks` values a holding without any bar at its cost; the tracks hold only real closes.
            marks = np.array(self._state.tracks.before(self._agreed.newest_step + 1).closes, np.int64)
        self._bars.last_closes = np.where(marks > 0, marks, self._bars.last_closes)
        for at, (before, cause) in enumerate(zip(self._reported, causes, strict=True)):
            if cause == before or max(cause, before) <= Cause.NO_BAR:
                continue
            # Nodes read the listings at different times. An older reading must not undo what a newer one has shown.
            listed = Cause.NONE if cause is Cause.NO_BAR else cause
            if listings is not None and Cause.of_status(listings.obstacles[at]) != listed:
                listings.outdate(at)
            if leads:
                symbol, step = self._market.traded.symbols[at], self._agreed.newest_step
                text = f"{symbol} is {cause.state} from step {step:,}" + (f": {cause.reason}" if cause else "")
                self._events.add(Severity.WARNING if cause > Cause.NO_BAR else Severity.INFO, text)
        self._reported = list(causes)

    def restored(self) -> None:
        self.adopt(self._agreed.rows())
        self.decided()

    @property
    def status(self) -> MarketStatus:
        return self._health.status()
