"""Decides when a streamed bar is final, at exchanges that send a bar only when its symbol trades. No I/O.

A bar is final once the symbol's next bar has begun, or once the stream has *settled*: the bar has ended on the
exchange's clock, and no ended bar of any symbol has changed for `SETTLING_MS`. A stream that lags keeps changing ended
bars, so it settles later.
"""

from __future__ import annotations

from typing import Final

from core.market.live.source import BarTeller, OpenedBar

SETTLING_MS: Final = 2_250
"""Longer than the interval at which exchanges send the changes of a bar. Gate's is 2 s."""


class StreamedBars:
    """The newest bar of each instrument on one connection. Times are the exchange's."""

    def __init__(self, length_ms: int, teller: BarTeller) -> None:
        self._length_ms = length_ms
        self._teller = teller
        self.newest: dict[int, OpenedBar] = {}
        """By instrument. An instrument without an entry gets no bars, because its last price is unknown."""
        self._pending_ms: dict[int, int] = {}
        """By instrument, the opening time of the first interval that the teller has not received."""
        self._changed_ms = 0
        """When a bar last changed after its end."""

    def update(self, instrument: int, opened: OpenedBar, now_ms: int) -> None:
        """Record the current values of a bar, and close the instrument's previous bar if this is a later one."""
        before = self.newest.get(instrument)
        if before is not None:
            if opened == before or opened.opening_ms < before.opening_ms:
                return
            self.close(instrument, opened.opening_ms)
        self.newest[instrument] = opened
        self._pending_ms[instrument] = opened.opening_ms
        if opened.opening_ms + self._length_ms <= now_ms:
            self._changed_ms = now_ms

    def wait_ms(self, now_ms: int) -> int:
        """Return the time until the stream settles, unless it changes again; 0 if `settle` has bars to close."""
        end_ms = min(self._pending_ms.values(), default=now_ms) + self._length_ms
        return max(0, max(end_ms, self._changed_ms) + SETTLING_MS - now_ms)

    def settle(self, received_ms: int) -> None:
        """Close the bars that are final, given that all that the exchange sent before `received_ms` has arrived."""
        if self.wait_ms(received_ms):
            return
        settled_ms = received_ms - SETTLING_MS
        for instrument, newest in self.newest.items():
            self.close(instrument, settled_ms - (settled_ms - newest.opening_ms) % self._length_ms)

    def close(self, instrument: int, until_ms: int) -> None:
        """Pass on an instrument's newest bar if it opened before `until_ms`, and an empty bar if it ended earlier.

        Only the interval that ends at `until_ms` gets an empty bar. The feed requests any earlier ones, which precede
        the connection or fall into a stall.
        """
        newest = self.newest[instrument]
        pending_ms = self._pending_ms[instrument]
        if until_ms <= pending_ms:
            return
        self._pending_ms[instrument] = until_ms
        if newest.opening_ms == pending_ms:
            self._teller.closed(instrument, newest)
        last_ms = until_ms - self._length_ms
        if newest.opening_ms < last_ms:
            close = newest.bar[3]
            self._teller.closed(instrument, OpenedBar(last_ms, (close, close, close, close, 0)))
