"""A node's live market prices: the current step, which bars to trust, and the status shown to monitors."""

from __future__ import annotations

import asyncio
import struct
import time
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.market.live.bar_feed import BarFeed
from core.market.live.live_bars import Bar, LiveBars
from core.market.live.live_market import LiveMarket
from core.model.proposals import BAR_DTYPE, bar_rows, veto_quorum
from core.model.records import Fault, MarketStatus, Severity
from core.node.opinions import OpinionKind
from core.node.optimistic.bar_check import BarCheck
from core.state.agreed_bars import BARS_KEPT
from core.state.machine import SwarmState
from core.strategy.trader import Trader
from net.messages import Application, Channel

LATE_MS_MAX: Final = 2_000
"""A leader waits for its own bar for half a step behind the close, and no longer than this; then it asks its peers."""
WRONG_BY: Final = 0.01
"""What `Fault.WRONG_PRICES` adds to a price."""
LATE_STEPS: Final = 2
"""How late prices are under `Fault.LATE_PRICES`."""
BARS_ASKED_MAX: Final = 10_000
"""In one question, 500 kB: of a longer gap the last steps are compared."""
ASK_AGAIN_S: Final = 10.0
"""Between questions to the exchange about bars that differ: a leader that lies must not have its peers banned."""
STEPS_AHEAD_MAX: Final = 2
"""How far a request may be ahead of the current step, by this node's estimate of the exchange's time."""
_WANTED: Final = struct.Struct("<Q")  # the first step; the message names the last


class Wire(Protocol):
    def broadcast(self, peer_ids: Sequence[int], message: Application, *, round_id: int = 0) -> None: ...


class StepMissedError(RuntimeError):
    """No quorum responded about a step in time. Nothing more is proposed for it."""


class LivePrices:
    """Beside the trader, which looks at the same bars."""

    def __init__(
        self,
        market: LiveMarket,
        feed: BarFeed,
        bars: LiveBars,
        state: SwarmState,
        trader: Trader,
        wire: Wire,
        peers: Callable[[], Sequence[int]],
        fault: Callable[[], Fault],
        event: Callable[[Severity, str], None],
    ) -> None:
        self._market = market
        self._feed = feed
        self._bars = bars
        self._state = state
        self._trader = trader
        self._wire = wire
        self._peers = peers
        self._fault = fault
        self._event = event
        self._told: dict[int, bytes] = {}
        """Bars that peers gave when they were asked, of the step asked about."""
        self._asked_about = -1
        self._answered = asyncio.Event()
        self._ask_again_s = 0.0
        self._steps_differing = 0
        self._last_differing = -2
        """Last step at which the agreed prices differed from those this node received from its exchange."""
        self.bar_check = BarCheck(state, lambda step: self._rows(step, step))
        feed.pass_on = self._pass_on

    def _pass_on(self, take: Callable[[Bar], None], bar: Bar) -> None:
        """Pass `bar` to `take`, applying the injected fault if there is one."""
        fault = self._fault()
        if fault is Fault.WRONG_PRICES:
            first, high, low, close = (round(price * (1 + WRONG_BY)) + 1 for price in bar[:4])
            take((first, high, low, close, bar[4]))
        elif fault is Fault.LATE_PRICES:
            asyncio.get_running_loop().call_later(LATE_STEPS * self._market.step_ms / 1e3, take, bar)
        elif fault is not Fault.NO_PRICES:
            take(bar)

    async def run(self) -> None:
        """Listen to the exchange until cancelled."""
        self.restored()
        await self._feed.run()

    # The leader's side

    async def next_step(self) -> int:
        """The newest step that is over and not decided, as soon as its bars are here: its own, or those that enough
        peers have.
        """
        while True:
            newest = self._feed.newest_closed()
            step = newest if newest >= 0 and not self._state.is_decided(newest) else newest + 1
            grace_ms = min(self._market.step_ms // 2, LATE_MS_MAX)
            if step >= 0 and await self._feed.until(step, self._market.closing_ms(step) + grace_ms):
                if self._feed.newest_closed() <= step:
                    return step
            elif step >= 0:
                await self._ask_peers(step)
            else:
                await asyncio.sleep(self._market.step_ms / 1e3)

    def left_s(self, step: int) -> float:
        """Until the bar after that of `step` closes."""
        return max(0.0, (self._market.closing_ms(step + 1) - self._feed.now_ms()) / 1e3)

    def question(self, proposals: NDArray[np.void]) -> NDArray[np.void]:
        """The bar of each proposal, BAR_DTYPE[k]."""
        steps, instruments = proposals["step"].astype(np.int64), proposals["instrument"]
        row = self._bars.first + int(steps[0])
        return bar_rows(steps, instruments, self._bars.table(row, row + 1)[0][instruments])

    def question_of_step(self, step: int) -> NDArray[np.void]:
        """The bars of all instruments at `step`, and those that were missed since the last step that was decided."""
        decided = int(self._state.decided_step.max())
        most = min(BARS_KEPT, max(1, BARS_ASKED_MAX // len(self._market.traded.symbols)))
        first = max(decided + 1, step + 1 - most) if decided >= 0 else step
        return self._rows(min(first, step), step)

    def _rows(self, first: int, last: int) -> NDArray[np.void]:
        row, count = self._bars.first, len(self._market.traded.symbols)
        table = self._bars.table(row + first, row + last + 1)
        steps = np.repeat(np.arange(first, last + 1), count)
        return bar_rows(steps, np.tile(np.arange(count), last + 1 - first), table.reshape(-1, 5))

    def adopt(self, rows: NDArray[np.void]) -> None:
        """Believe these bars, BAR_DTYPE, whatever the exchange told this node."""
        changed = [row[0] for row in rows.tolist() if self._put(row)]
        if changed:
            self._trader.prices_changed(min(changed))
            self._feed.woken()

    def _put(self, row: tuple[int, ...]) -> bool:
        step, first, high, low, close, volume, instrument = row
        was_here = not self._bars.lacks(self._bars.first + step, instrument)
        changed = self._bars.put(self._bars.first + step, instrument, (first, high, low, close, volume), agreed=True)
        if changed and was_here and step > self._last_differing:
            self._steps_differing += 1
            if step > self._last_differing + 1:
                self._event(
                    Severity.WARNING, f"step {step}: this node's exchange prices differ from those of the other nodes"
                )
            self._last_differing = step
        return changed

    async def _ask_peers(self, step: int) -> None:
        """Take the bars that f + 1 peers have in common, until the next one closes."""
        first = max(0, step + 1 - BARS_KEPT, int(self._state.decided_step.max()) + 1)
        self._told, self._asked_about = {}, step
        message = Application(Channel.OPINION, OpinionKind.BARS_WANTED, 0, step, 0, b"", _WANTED.pack(min(first, step)))
        self._wire.broadcast(self._peers(), message)
        try:
            async with asyncio.timeout(self.left_s(step)):
                while not self._feed.has(step):
                    self._answered.clear()
                    await self._answered.wait()
                    enough = veto_quorum(len(self._peers()) + 1)
                    for told, peers in Counter(self._told.values()).most_common(1):
                        if peers >= enough:
                            self.adopt(np.frombuffer(told, BAR_DTYPE))
                            return
        except TimeoutError:
            return

    # The peers' side

    async def arrivals(self) -> AsyncIterator[int]:
        """Yield each step as soon as this node has its bars, except those that come after the next one has closed."""
        step = -1
        while True:
            step = max(step + 1, self._feed.newest_closed())
            if await self._feed.until(step, self._market.closing_ms(step + 1)):
                yield step

    async def own_bars(self, asked: NDArray[np.void], step: int) -> NDArray[np.void] | None:
        """What this node has of the bars that a question brings, once it has them; None where it comes too late, or
        where no honest node asks that. Bars that differ are asked for again before they are contradicted.
        """
        newest = self._feed.newest_closed()
        first = int(asked["step"].min())
        if not (newest - BARS_KEPT <= first and int(asked["step"].max()) == step <= newest + STEPS_AHEAD_MAX):
            return None
        if int(asked["instrument"].max()) >= len(self._market.traded.symbols):
            return None
        if not await self._feed.until(step, self._market.closing_ms(step + 1)):
            return None
        own = self._same_places(asked)
        if own.tobytes() == asked.tobytes() or time.monotonic() < self._ask_again_s:
            return own
        wrong = np.unique(asked["instrument"][own != asked]).tolist()
        self._ask_again_s = time.monotonic() + ASK_AGAIN_S
        again = (self._feed.ask(instrument, first, step + 1 - first) for instrument in wrong)
        await asyncio.gather(*again, return_exceptions=True)
        self._trader.prices_changed(first)
        return self._same_places(asked)

    def _same_places(self, asked: NDArray[np.void]) -> NDArray[np.void]:
        row = self._bars.first
        first, last = int(asked["step"].min()), int(asked["step"].max())
        table = self._bars.table(row + first, row + last + 1)
        return bar_rows(asked["step"], asked["instrument"], table[asked["step"] - first, asked["instrument"]])

    def deliver(self, sender: int, message: Application) -> None:
        """A peer that leads and lacks its bars, or the answer to such a one."""
        if message.kind == OpinionKind.BARS and message.step == self._asked_about:
            self._told[sender] = message.body
            self._answered.set()
        elif message.kind == OpinionKind.BARS_DIGEST:
            self.bar_check.deliver(sender, message)
        elif message.kind == OpinionKind.BARS_WANTED and len(message.body) == _WANTED.size:
            first = _WANTED.unpack(message.body)[0]
            if first <= message.step < first + BARS_KEPT and self._feed.has(message.step):
                rows = self._rows(first, message.step)
                answer = Application(Channel.OPINION, OpinionKind.BARS, 0, message.step, 0, b"", rows.tobytes())
                self._wire.broadcast((sender,), answer)

    # What the log says

    def decided(self) -> None:
        """Decisions were applied: their bars stand."""
        assert self._state.live_bars is not None
        self.adopt(self._state.live_bars.rows(1))

    def restored(self) -> None:
        """The state came from a log or a snapshot."""
        assert self._state.live_bars is not None
        self.adopt(self._state.live_bars.rows())

    @property
    def status(self) -> MarketStatus:
        """What a monitor shows."""
        assert self._state.live_bars is not None
        newest = self._feed.newest_closed()
        known = next((step for step in range(newest, max(-1, newest - 100), -1) if self._feed_has(step)), newest - 100)
        return MarketStatus(
            step_ms=self._market.step_ms,
            age_ms=self._feed.age_s * 1e3,
            steps_behind=newest - known,
            steps_differing=self._steps_differing,
            steps_missed=self._state.live_bars.steps_missed,
            problem=self._feed.problem or ("prices differ from the other nodes" if self._differs else ""),
        )

    @property
    def _differs(self) -> bool:
        """Whether its prices were other ones at the last step that was decided."""
        decided = int(self._state.decided_step.max())
        return decided >= 0 and self._last_differing >= decided

    def _feed_has(self, step: int) -> bool:
        return self._bars.is_whole(self._bars.first + step)
