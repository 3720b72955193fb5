"""How each supported ccxt exchange accepts, stores and looks up our client order ids.

An order that got no response can only be found by our id, so only the exchanges listed here are supported. Each entry
was derived from the requests that ccxt builds, captured without sending them.
"""

from __future__ import annotations

import hashlib
import re
import uuid
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Literal

from core.model.orders import PREFIX, STOP_PREFIX, TimeInForce

STOP_WINDOW_MS: Final = 10_000
"""How long the request for a stop order stays valid at an exchange that enforces no deadlines. If it could arrive at
any time, a lost one would leave its position without a stop until an operator resolved it."""


@dataclass(frozen=True, slots=True)
class Ways:
    """How one exchange handles client order ids. Parameter names are ccxt's."""

    id_form: Literal["ours", "letters", "uuid"] = "ours"
    """The form of id that the exchange accepts: ours unchanged, only letters and digits, or a UUID."""
    id_length_max: int = 36
    id_prefix: str = ""
    """The prefix that every id must have."""
    place: str = "clientOrderId"
    """The parameter that carries our id in an order."""
    cancel: str = "clientOrderId"
    """The parameter that carries our id in a cancel. `id`: our id is passed in place of the exchange's order id. Empty:
    the exchange's order id must be looked up first."""
    query: str = "clientOrderId"
    """The parameter that carries our id in a query for one order. If empty, the open and then the ended orders are
    searched instead, because some exchanges forget our id when an order ends."""
    ended: str = "fetch_closed_orders"
    """The ccxt method that lists ended orders."""
    narrows: str = ""
    """The parameter that filters the order lists by our id; empty if there is none."""
    each_symbol: bool = False
    """Whether each symbol has its own order stream."""
    lists_each_symbol: bool = False
    """Whether open orders must be listed separately for each symbol."""
    trades_together: bool = False
    """Whether one request returns the account's newest trades for all symbols."""
    sandbox: bool = False
    """Whether ccxt knows a test network for the exchange."""
    in_force: Mapping[TimeInForce, Mapping[str, object] | None] = field(default_factory=dict)
    """The parameters for each time in force that ccxt does not translate; None if the exchange does not support it."""
    options: Mapping[str, object] = field(default_factory=dict)
    enforces_deadlines: bool = False
    """Whether the exchange rejects an order that arrives after the `timestamp` + `recvWindow` that we set."""
    depths: tuple[int, ...] = ()
    """The only numbers of order book levels that may be requested, ascending; empty if any number is allowed."""
    needs_rising_nonce: bool = False
    """Whether the exchange rejects a signed request that a later one has overtaken."""
    fee_asset: str = ""
    """The exchange's own token, in which an account may pay commissions; empty if there is none."""
    stops: Mapping[str, str] | None = None
    """None unless a stop order needs only `stopLossPrice`, and is found and cancelled like any other order. ccxt's
    `features` are no guide: for mexc, it turns an order with a trigger into a plain market order. The value names the
    order type in the exchange's own words, so that a trigger that ccxt drops causes a refusal, and no sale."""
    stop_expiry: str = ""
    """The parameter with the time at which the request for a stop order expires. An exchange with `stops` needs this,
    `enforces_deadlines`, or an option that limits all requests to `STOP_WINDOW_MS`."""
    key_burst_s: int = 0
    """The cost, in seconds of ccxt's throttle, of the signed queries that one API key may make at once. If it is 0,
    they count against the limit of the host's address instead."""


WAYS: Final[dict[str, Ways]] = {
    "binance": Ways(sandbox=True, enforces_deadlines=True, fee_asset="BNB", stops={}),
    "bitget": Ways(sandbox=True, fee_asset="BGB"),
    "bitvavo": Ways(
        "uuid",
        each_symbol=True,
        options={"operatorId": 1, "BITVAVO-ACCESS-WINDOW": STOP_WINDOW_MS},
        stops={"orderType": "stopLoss"},
    ),
    "bybit": Ways(
        cancel="orderLinkId",
        query="",
        ended="fetch_canceled_and_closed_orders",
        narrows="orderLinkId",
        sandbox=True,
        trades_together=True,
        fee_asset="MNT",
    ),
    "cryptocom": Ways(
        place="client_oid",
        cancel="",
        query="",
        ended="fetch_orders",
        sandbox=True,
        trades_together=True,
        fee_asset="CRO",
    ),
    "gate": Ways(
        id_length_max=28, id_prefix="t-", cancel="id", query="", sandbox=True, trades_together=True, fee_asset="GT"
    ),
    "htx": Ways(depths=(5, 10, 20, 150), fee_asset="HTX"),
    "kraken": Ways(
        "uuid",
        query="",
        narrows="clientOrderId",
        trades_together=True,
        needs_rising_nonce=True,
        stops={"ordertype": "stop-loss"},
        stop_expiry="deadline",
        key_burst_s=42,  # 14 of the 15 queries that the lowest tier allows
    ),
    # A high-frequency account lists orders and trades only by symbol.
    "kucoin": Ways(query="", lists_each_symbol=True, depths=(20, 100), fee_asset="KCS"),
    "mexc": Ways(id_length_max=32, lists_each_symbol=True, fee_asset="MX"),
    "okx": Ways("letters", 32, sandbox=True, trades_together=True),
    "whitebit": Ways(
        id_length_max=32,
        cancel="",
        query="",
        narrows="clientOrderId",
        each_symbol=True,
        in_force={TimeInForce.GTC: {}, TimeInForce.IOC: {"ioc": True}, TimeInForce.FOK: None},
        needs_rising_nonce=True,
        fee_asset="WBT",
    ),
}
"""The supported exchanges, by ccxt id."""
SAME_API: Final = {"bybiteu": "bybit", "kucoineu": "kucoin", "myokx": "okx", "okxus": "okx"}
"""Regional exchanges, each with the exchange whose API it uses."""
WAYS.update({name: WAYS[parent] for name, parent in SAME_API.items()})

_NOT_FOUND: Final = "ccxt cannot look up its orders by client order id"
_NO_MARKET: Final = "its prices cannot be traded, because its bars can change after their end"
_REFUSED: Final = {
    "alpaca": _NOT_FOUND,
    "backpack": _NOT_FOUND,
    "bequant": _NOT_FOUND,
    "binanceus": "ccxt opens its order stream at another exchange",
    "bitfinex": "it accepts only numeric client order ids",
    "bithumb": _NOT_FOUND,
    "bitstamp": _NO_MARKET,
    "blockchaincom": _NOT_FOUND,
    "cex": _NOT_FOUND,
    "coinbase": _NO_MARKET,
    "deepcoin": _NOT_FOUND,
    "exmo": "it accepts only numeric client order ids",
    "hitbtc": _NOT_FOUND,
    "hollaex": _NOT_FOUND,
    "lbank": _NOT_FOUND,
    "onetrading": _NOT_FOUND,
    "poloniex": _NOT_FOUND,
    "upbit": _NOT_FOUND,
    "xt": _NOT_FOUND,
}


def ways_of(exchange: str, sandbox: bool = False) -> Ways:
    """Return an exchange's `Ways`. Raises ValueError if the exchange, or its `sandbox`, is not supported."""
    if exchange not in WAYS:
        why = _REFUSED.get(exchange, "its handling of client order ids has not been verified")
        raise ValueError(f"tradetui cannot trade at {exchange} through ccxt: {why}; choose one of {', '.join(WAYS)}")
    if sandbox and not WAYS[exchange].sandbox:
        those = ", ".join(name for name, ways in WAYS.items() if ways.sandbox)
        raise ValueError(f"{exchange} has no sandbox in ccxt; these exchanges have a sandbox: {those}")
    return WAYS[exchange]


_OURS: Final = re.compile(r"[A-Za-z0-9_.-]+")


def id_there(ways: Ways, name: str) -> str:
    """Translate a client order id into a form that the exchange accepts. The result is deterministic."""
    if ways.id_form == "uuid":
        return name if _is_uuid(name) else str(uuid.UUID(bytes=_digest(name)[:16], version=4))
    if ways.id_form == "letters":
        return name if name.isalnum() else f"tt{_digest(name).hex()}"[: ways.id_length_max]
    if not _OURS.fullmatch(name):
        name = _digest(name).hex()
    return (ways.id_prefix + name.removeprefix(ways.id_prefix))[: ways.id_length_max]


def may_be_ours(ways: Ways, name: str) -> bool:
    """Return whether a client order id at the exchange has the form that `id_there` gives to tradetui's."""
    if ways.id_form == "uuid":
        return _is_uuid(name)
    if ways.id_form == "letters":
        return len(name) == ways.id_length_max and re.fullmatch("tt[0-9a-f]+", name) is not None
    return name.removeprefix(ways.id_prefix).startswith((PREFIX, STOP_PREFIX))


def _digest(name: str) -> bytes:
    return hashlib.sha256(name.encode()).digest()


def _is_uuid(name: str) -> bool:
    try:
        return str(uuid.UUID(name)) == name
    except ValueError:
        return False
