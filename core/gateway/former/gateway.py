"""The gateway for a program without a swarm: it opens its own journal, and its callers can await outcomes."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence

from core.gateway.connector import Answer, Connector
from core.gateway.gateway import OrderGateway
from core.gateway.journal import OrderJournal
from core.gateway.reconciliation.differences import Difference
from core.gateway.release import Authority, CertificateT, Outcome, Release
from core.gateway.rules.watch import RulesWatch, rules_source_of
from core.gateway.settings import GatewaySettings
from core.model.orders import ExecutionReport, Order, OrderRequest, initialise, move
from core.model.records import OrderState, VenueState
from core.model.scale import MarketScale


def _print_error(text: str) -> None:
    print(text, file=sys.stderr)


def _ignore(*arguments: object) -> None:
    pass


class Gateway(OrderGateway[CertificateT]):
    """An `OrderGateway` with the constructor and the further methods of releases 0.1 and 0.2."""

    def __init__(
        self,
        settings: GatewaySettings,
        scale: MarketScale,
        connector: Connector,
        *,
        verify: Callable[[CertificateT, bytes], None],
        on_report: Callable[[ExecutionReport], None],
        on_venue_state: Callable[[VenueState, str], None],
        on_difference: Callable[[Difference], None],
        on_error: Callable[[str], None] = _print_error,
        on_answer: Callable[[OrderRequest, int, Answer], None] = _ignore,
    ) -> None:
        """Open the journal. Raises GatewayJournalError."""
        source = rules_source_of(connector)
        super().__init__(
            settings,
            scale,
            connector,
            verify=verify,
            on_report=on_report,
            on_venue_state=on_venue_state,
            on_difference=on_difference,
            on_error=on_error,
            on_answer=on_answer,
            on_unbooked_fill=_ignore,  # The caller learns of it from `on_difference`, and decides whether to halt.
            on_unpriced_fee=_ignore,
            journal=OrderJournal(settings.directory, settings.synchronous),
            rules=None if source is None else RulesWatch(source, settings.rules_interval_s, on_error, _ignore),
            log_booking=None,
            books=None,
            live_account=None,
            funds=None,
        )

    async def stop(self) -> None:
        await super().stop()
        self._placement.forget_waiters()

    def release(
        self, client_order_ids: Sequence[str], authority: Authority[CertificateT], in_flight: int = 1
    ) -> Release:
        """Send prepared orders: check the certificate and the fencing token, journal the orders, then send them.

        Await `Release.answered` for the outcomes. Raises the errors of `send`, or UnknownOrder (never prepared).
        """
        self._refuse_sending(authority, in_flight)
        orders = [self._known(name) for name in client_order_ids]
        fresh = self._send_new(orders, authority, in_flight, _ignore, objection=None)
        return Release([self._placement.outcome(name, name not in fresh) for name in client_order_ids])

    async def execute(
        self, requests: Sequence[OrderRequest], authority: Authority[CertificateT], in_flight: int = 1
    ) -> tuple[Outcome, ...]:
        """Journal orders in one transaction, send them, and wait for the venue's responses.

        Raises the errors of `prepare` and `release`.
        """
        return await self.submit(requests, authority, in_flight).answered()

    def submit(
        self,
        requests: Sequence[OrderRequest],
        authority: Authority[CertificateT],
        in_flight: int = 1,
        journalled: Callable[[], object] = _ignore,
    ) -> Release:
        """Journal orders in one transaction and send them, without waiting for the venue's responses.

        `journalled` is called between the journal write and the first send; it must not raise. Raises the errors of
        `prepare` and `release`, except that the limit on prepared orders does not apply.
        """
        fresh = self.send(requests, authority, in_flight, journalled, objection=None)
        names = [request.client_order_id for request in requests]
        return Release([self._placement.outcome(name, name not in fresh) for name in names])

    def deny(self, requests: Sequence[OrderRequest], reason: str) -> None:
        """Journal orders that must not be sent as DENIED. Orders already past INITIALISED are unchanged.

        Raises InvalidOrder for a bad field, or OtherTerms; nothing is then journalled.
        """
        self.stage_denial(requests, reason)
        self.commit()

    def cancel(self, client_order_ids: Sequence[str], authority: Authority[CertificateT]) -> None:
        """Request the cancellation of orders that rest at the venue; orders in other states are unchanged.

        The results arrive as reports. Raises the errors of `release`.
        """
        self._refuse_unconnected()
        self._check_authority(authority)
        orders = [self._placement.known(name) for name in dict.fromkeys(client_order_ids)]
        open_orders = [o for o in orders if o.state in (OrderState.ACCEPTED, OrderState.PARTIALLY_FILLED)]
        for order in open_orders:
            self._ledger.stage(move(order, OrderState.PENDING_CANCEL))
        try:
            reports = self._ledger.commit(self._raised_fence(authority))
        except BaseException:
            for order in open_orders:
                self._ledger.stage(order)
            raise
        self._placement.tell(reports)
        self._raise_fence(authority)
        self._placement.cancel(open_orders)

    def _known(self, name: str) -> Order:
        """Return the order from the ledger, or else as it was prepared. Raises UnknownOrder."""
        order = self._ledger.get(name)
        prepared = self._preparations.find(name)
        return initialise(prepared[0].request) if order is None and prepared else self._placement.known(name)
