"""How the stand-ins split an account's trades into pages.

The fields are named in ccxt's source. What they select is assumed.
"""

from __future__ import annotations

import math

from tests.support.gateway.ccxt_forms import EXCHANGES
from tests.support.gateway.ccxt_forms.form import Fill

_OFFSETS = {"bybit": "cursor", "kraken": "ofs", "whitebit": "offset"}
_PAGE_NUMBERS = {"gate": "page", "kucoin": "currentPage"}
_END_TIMES = {"bitvavo": "end", "cryptocom": "end_time", "mexc": "endTime"}


def page_of(fills: list[Fill], fields: dict[str, str], *, exchange: str, size: int) -> list[Fill]:
    """Return the page that a request selects from `fills`, which are newest first."""
    if exchange == "htx":  # It returns all trades of an order at once.
        return fills
    if exchange == "binance" and "fromId" in fields:
        return [fill for fill in fills if fill.number >= int(fields["fromId"])][-size:]
    if "lastId" in fields:  # KuCoin's high-frequency account
        fills = [fill for fill in fills if 10 * fill.number < int(fields["lastId"])]
    elif exchange in _OFFSETS:
        fills = fills[int(fields.get(_OFFSETS[exchange], 0)) :]
    elif exchange in _PAGE_NUMBERS:
        fills = fills[size * (int(fields.get(_PAGE_NUMBERS[exchange], 1)) - 1) :]
    elif exchange in _END_TIMES:
        fills = [fill for fill in fills if fill.ms < float(fields.get(_END_TIMES[exchange], math.inf))]
    elif exchange == "bitget" and "idLessThan" in fields:
        trade = EXCHANGES[exchange].trade
        fills = [fill for fill in fills if int(trade(fill)["tradeId"]) < int(fields["idLessThan"])]
    elif exchange == "okx":
        fills = [fill for fill in fills if 10 * fill.number < float(fields.get("after", math.inf))]
    return fills[:size]
