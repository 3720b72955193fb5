"""Reads an order's trades page by page, until they add up to its filled quantity.

ccxt's own pagination mostly advances by time, and so skips trades of one millisecond, as when an order sweeps the book.
The exchange's own cursor is therefore used where ccxt gives access to one.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from core.exchanges.connectors.ccxt.dialects import Row, dialect_of
from core.exchanges.connectors.ccxt.order_ids import SAME_API
from core.market.live.responses import decimal_of

FULL_PAGE_MIN: Final = 20
"""A shorter page is the last one. If trades are still missing, the exchange's history lags behind the order."""
PAGES_MAX: Final = 200


async def fetch_order_trades(exchange: Any, order: Row, *, name: str, page_size: int) -> list[Row]:
    """Return the trades of a ccxt order at the exchange `name`. The caller must check that they are complete."""
    api = SAME_API.get(name, name)
    filled = decimal_of(order.get("filled") or 0)
    pages: list[Sequence[Row]] = []
    by_id: dict[str, Row] = {}
    trades: list[Row] = []
    params: dict[str, object] = {}
    while sum(decimal_of(each["amount"]) for each in trades) < filled and len(pages) < PAGES_MAX:
        if pages:
            following = _next_page(api, pages)
            if not following or following == params:
                break
            params = following
        if api == "gate":  # Its `fetch_order_trades` drops the parameters.
            page = await exchange.fetch_my_trades(order["symbol"], None, page_size, {"order_id": order["id"], **params})
        elif exchange.has.get("fetchOrderTrades") is True:  # ccxt's emulation of it needs data that we do not have
            page = await exchange.fetch_order_trades(order["id"], order["symbol"], None, None, dict(params))
        else:
            symbol = None if api == "kraken" else order["symbol"]  # Kraken's offset counts the trades of all symbols.
            page = await exchange.fetch_my_trades(symbol, order.get("timestamp"), page_size, dict(params))
        pages.append(page)
        by_id |= {each["id"]: each for each in page}
        trades = dialect_of(name).trades_of(order, list(by_id.values()))
    return trades


def _next_page(api: str, pages: Sequence[Sequence[Row]]) -> dict[str, object]:
    """Return the parameters that request the page after `pages`; empty if there is none."""
    page = pages[-1]
    is_repeated = len(pages) > 2 and page == pages[-2]  # Binance's second page may be its first again.
    if len(page) < FULL_PAGE_MIN or is_repeated:
        return {}
    match api:
        case "binance":  # Without an id, the first page may have held the newest trades.
            return {"fromId": 0 if len(pages) == 1 else max(int(each["id"]) for each in page) + 1}
        case "bitget":
            return {"idLessThan": min(int(each["id"]) for each in page)}
        case "okx":
            return {"after": min(int(each["info"]["billId"]) for each in page)}
        case "bybit":
            cursors = [each["info"]["nextPageCursor"] for each in page if each["info"].get("nextPageCursor")]
            return {"cursor": cursors[0]} if cursors else {}
        case "whitebit":
            return {"offset": sum(map(len, pages))}
        case "kraken":
            return {"ofs": sum(map(len, pages))}
        case "gate":
            return {"page": len(pages) + 1}
        case "kucoin" if "id" in page[0]["info"]:  # Only a high-frequency account numbers its rows.
            return {"lastId": min(int(each["info"]["id"]) for each in page)}
        case "kucoin":
            return {"currentPage": len(pages) + 1}
        case "bitvavo" | "cryptocom" | "mexc":  # The pages overlap, because one may end within a millisecond.
            key = "endTime" if api == "mexc" else "until"
            return {key: min(each["timestamp"] for each in page) + 1}
    return {}
