"""Keeps the gateway connected to its venue, and reconciles after each connect, on a timer and on request."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import Final

from core.exchanges.connectors.connector import Connector, ConnectorError, VenueUpdate
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.quiet_period import QUIET
from core.model.records import VenueState
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.listener import GatewayListener
from core.orders.gateway.placement import Account, Placement
from core.session.process.process_care import essential
from net.tasks import cancel_all

COMMIT_DELAY_S: Final = 0.02
"""While orders are queued, the journal write for the venue's responses is delayed this long, to share one disk sync."""
LAST_ORDERS_WAIT_S: Final = 0.003
"""Once the queue is empty, the write waits at most this long for the parallel orders that left it last."""
EARLY_RUNS_MAX: Final = 2
"""Reconciliations in a row that may come early to settle a difference. More would strain the venue's rate limit."""
PAUSED_INTERVAL_S_MAX: Final = 30.0
"""The longest time between reconciliations while entries wait for one, whatever the settings say."""
RECONNECT_WAIT_S: Final = 2.0
"""How long a requested reconnect waits for the responses to orders in flight, which it would put in doubt."""
RECONNECT_POLL_S: Final = 0.02


class VenueLink:
    """Keeps one connector connected, and passes its events (`connector.LinkHandler`) to `placement`."""

    def __init__(
        self,
        settings: GatewaySettings,
        connector: Connector,
        listener: GatewayListener,
        *,
        ledger: OrderLedger,
        account: Account,
    ) -> None:
        self.state = VenueState.UNKNOWN
        self.reason = "not connected yet"
        self._settings = settings
        self._connector = connector
        self._listener = listener
        self._rules = account.rules
        self.placement = Placement(settings, connector, listener, ledger=ledger, account=account, link=self)
        self._reconciler = self.placement.reconciler
        self._attempts = 0
        """How many connections have been begun."""
        self._is_lost = False
        self._reconnect_reason: str | None = None
        self._wake = asyncio.Event()
        self._connected = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._commit_timer: asyncio.TimerHandle | None = None
        self._commit_due_s = 0.0

    @property
    def is_connected(self) -> bool:
        """Whether the venue is connected and reconciled."""
        return self.state is VenueState.CONNECTED

    def start(self) -> None:
        self._task = essential(self._stay_connected())

    async def connected(self) -> None:
        """Wait until the venue is connected and reconciled. Raises any error that ends the link permanently."""
        assert self._task is not None, "start first"
        waiting = asyncio.ensure_future(self._connected.wait())
        try:
            await asyncio.wait({waiting, self._task}, return_when=asyncio.FIRST_COMPLETED)
            if self._task.done():
                self._task.result()
        finally:
            waiting.cancel()

    async def stop(self) -> None:
        await cancel_all(self._task)
        await self._connector.close()
        self._cancel_commit()

    def reconcile_soon(self) -> None:
        """Reconcile now instead of at the next interval, for example after a change of leader."""
        self._wake.set()

    def reconnect_soon(self, reason: str) -> None:
        """Replace the current connection, even one that is still being made. Queued orders expire."""
        self._reconnect_reason = reason
        self._wake.set()

    async def give_up(self, reason: str) -> None:
        """Close an unusable connection and reconnect."""
        if not self.is_connected:
            return
        attempt = self._attempts
        await self._close()
        # Closing can take so long that another failure has already led to the next connection.
        if attempt == self._attempts:
            self.lost(reason)

    async def _stay_connected(self) -> None:
        settings = self._settings
        backoff_ms = settings.backoff_min_ms
        lost_s = time.monotonic()
        while True:
            self._attempts += 1
            self._is_lost = False
            self._reconnect_reason = None
            self._wake.clear()
            try:
                await self._connector.connect(self)
                self._set_state(VenueState.RECONCILING, "comparing the journal with the venue")
                await self._reconciler.run(follows_outage=0 < settings.long_outage_s <= time.monotonic() - lost_s)
                if self._is_lost:
                    raise ConnectorError(self.reason)
                backoff_ms = settings.backoff_min_ms
                self.placement.settle_known()
                self._set_state(VenueState.CONNECTED, "")
                self.placement.commit()  # after a halt while disconnected, this cancels the open orders
                try:
                    await self._reconcile_until_lost()
                finally:
                    lost_s = time.monotonic()
            except Exception as error:
                await self._end_link(error)
                # Respect the venue's retry delay, or it would ban us.
                wait_s = error.wait_s if isinstance(error, ConnectorError) else 0.0
                await asyncio.sleep(max(backoff_ms / 1e3, wait_s))
                backoff_ms = min(2 * backoff_ms, settings.backoff_max_ms)

    async def _end_link(self, error: Exception) -> None:
        """Close the connection after `error` and mark the venue as DOWN. Unexpected errors are also reported."""
        is_usual = isinstance(error, ConnectorError | OSError)
        if not is_usual:
            self._listener.error(f"the connection to the venue failed; reconnecting: {error!r}")
        await self._close()
        if not self._is_lost:
            self.lost(str(error) if is_usual else repr(error))

    async def _close(self) -> None:
        try:
            await self._connector.close()
        except Exception as error:
            self._listener.error(f"the link to the venue did not close: {error!r}")

    async def _reconcile_until_lost(self) -> None:
        """Reconcile periodically and on request, while trading. Raises ConnectorError if the venue does not respond."""
        early = 0
        while not self._is_lost:
            interval_s = self._settings.reconcile_interval_s
            if self._reconciler.by_hand.awaits_booking:
                interval_s = min(interval_s or PAUSED_INTERVAL_S_MAX, PAUSED_INTERVAL_S_MAX)
            retry_s = self._reconciler.retry_s
            early = early + 1 if retry_s and early < EARLY_RUNS_MAX else 0
            with contextlib.suppress(TimeoutError):
                pause_s = min(interval_s, retry_s) if early else interval_s
                async with asyncio.timeout(QUIET.extend(pause_s) if pause_s else None):
                    await self._wake.wait()
            if self._wake.is_set():
                early = 0  # this run may come too soon to confirm anything
            self._wake.clear()
            if self._reconnect_reason is not None and not self._is_lost:
                await self._close_as_planned(self._reconnect_reason)
                return
            if not self._is_lost:
                await self._reconciler.run(self.placement.under_way)

    async def _close_as_planned(self, reason: str) -> None:
        """Stop sending, and close the connection. The venue is not marked as DOWN, which would cause a failover."""
        self._set_state(VenueState.RECONCILING, reason)
        self.placement.expire_queued(reason)
        self.placement.commit()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(RECONNECT_WAIT_S):
                while self.placement.under_way() and not self._is_lost:
                    await asyncio.sleep(RECONNECT_POLL_S)
        await self._close()
        self.placement.link_lost(reason)

    def _set_state(self, state: VenueState, reason: str) -> None:
        self.state, self.reason = state, reason
        if state is VenueState.CONNECTED:
            self._connected.set()
        else:
            self._connected.clear()
        if state is VenueState.RECONCILING and self._rules is not None:
            self._rules.refresh()  # A connector reads the rules as it connects; the nodes need them before they trade.
        self._listener.venue_changed(state, reason)

    # LinkHandler

    def updated(self, update: VenueUpdate) -> None:
        self.placement.updated(update)

    def drained(self) -> None:
        """Write the staged order updates to the journal; if that fails, they stay staged.

        While orders are waiting to be sent, or have only just left the queue, the write is delayed.
        """
        if self.placement.outbox.has_queued:
            self._commit_within(COMMIT_DELAY_S)
        elif self.placement.awaits_last_queued:
            self._commit_within(LAST_ORDERS_WAIT_S)
        else:
            self._commit()

    def _commit_within(self, delay_s: float) -> None:
        loop = asyncio.get_running_loop()
        due_s = loop.time() + delay_s
        if self._commit_timer is None or due_s < self._commit_due_s:
            self._cancel_commit()
            self._commit_due_s = due_s
            self._commit_timer = loop.call_later(delay_s, self._commit)

    def _cancel_commit(self) -> None:
        if self._commit_timer is not None:
            self._commit_timer.cancel()
            self._commit_timer = None

    def _commit(self) -> None:
        self._cancel_commit()
        self.placement.commit_or_report("an update from the venue")

    def lost(self, reason: str) -> None:
        """Mark the venue as DOWN. Queued orders expire, and orders in flight become unknown."""
        self._is_lost = True
        self._wake.set()
        self._set_state(VenueState.DOWN, reason)
        try:
            self.placement.link_lost(reason)
        except Exception as error:
            self._listener.error(f"the loss of the link could not be journalled: {error!r}")
