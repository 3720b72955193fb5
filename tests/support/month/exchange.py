"""The exchange's side of the month: its record of fills and orders, its prices, its two addresses and its API key."""

from __future__ import annotations

import socket
from decimal import Decimal

from core.exchanges.local.journal import TRADER
from core.exchanges.local.process import Venue
from core.session.credentials import load_or_create_credentials
from tests.support.month.judge import Fill, StopOrder
from tests.support.virtual.network import Network, StreamServer, VirtualSocket


class ExchangeSide:
    """Gives the market data a port of its own, so that it can fail separately, as at a real exchange."""

    def __init__(self, venue: Venue, network: Network) -> None:
        listening = VirtualSocket(network, socket.AF_INET, socket.SOCK_STREAM)
        self.market_address = f"http://127.0.0.1:{listening.getsockname()[1]}"
        self.servers = {
            "venue": network.servers[venue.rest_port],
            "market data": StreamServer(network, listening, lambda: venue.rest.accept(venue.server.accept)),
        }
        self._venue = venue
        self._next_ids: dict[str, int] = {}

    def take_fills(self, asset: str) -> list[Fill]:
        """Return the account's fills since the last call. This needs no connection, so it works during an outage."""
        request = {"symbol": f"{asset}USDT", "fromId": self._next_ids.get(asset, 0)}
        fills = []
        for row in self._venue.api.histories.trades(request, TRADER, now_ms=0):
            change = Decimal(row["qty"]) if row["isBuyer"] else -Decimal(row["qty"])
            if row["commissionAsset"] == asset:
                change -= Decimal(row["commission"])
            fill = Fill(order_id=row["orderId"], time_s=row["time"] / 1e3, price=float(row["price"]), change=change)
            fills.append(fill)
            self._next_ids[asset] = row["id"] + 1
        return fills

    def resting_stops(self, asset: str) -> list[StopOrder]:
        rows = self._venue.api._open_orders({"symbol": f"{asset}USDT"}, TRADER, now_ms=0)
        assert all(row["type"] == "STOP_LOSS" and row["side"] == "SELL" for row in rows), rows
        return [StopOrder(row["orderId"], Decimal(row["origQty"]), float(row["stopPrice"])) for row in rows]

    def status_of(self, asset: str, order: StopOrder) -> str:
        request = {"symbol": f"{asset}USDT", "orderId": order.order_id}
        return self._venue.api._status(request, TRADER, now_ms=0)["status"]

    def streams_quotes(self) -> bool:
        return any(stream.kind == "bookTicker" for stream in self._venue.server.streams._followed)

    def catch_up(self) -> None:
        """Play the trades that are due, so that a leap in time cannot delay the stops that they trigger."""
        self._venue.control.status()
        self._venue.server.publish()

    def move_price(self, asset: str, price: float) -> None:
        """Set the price until the bar's closing trade."""
        self._venue.control.inject(f"price {asset}USDT {price:.2f}")

    def refuse_stop_orders(self, asset: str) -> None:
        self._venue.control.inject(f"max-stops {asset}USDT 0")

    def sweep(self, asset: str, amount: Decimal) -> None:
        self._venue.control.inject(f"withdraw {asset} {amount}")

    def replace_key(self) -> None:
        """Revoke the account's API key, and write a new one to the same file."""
        file = self._venue.settings.keys_file
        file.unlink()
        credentials = load_or_create_credentials(file)
        self._venue.api._keys.clear()
        self._venue.api._keys[credentials.api_key] = (credentials, TRADER)
