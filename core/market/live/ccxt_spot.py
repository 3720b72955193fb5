"""Limits ccxt's `load_markets` to the requests that spot trading needs.

It fails as a whole if any of an exchange's services is down, or if the key lacks a permission, such as that to read
withdrawals. ccxt has options for only some of those requests.
"""

from __future__ import annotations

import copy
from typing import Any, Final

_NEED_NO_CURRENCIES: Final = frozenset(
    ("binance", "bitget", "bybit", "coinbase", "cryptocom", "gate", "htx", "kucoin", "mexc", "okx", "whitebit")
)
"""The exchanges whose markets are known to be complete without the list of currencies, which is a wallet service."""
_NO_ROWS: Final[dict[str, Any]] = {"data": []}
_UNUSED: Final[dict[str, dict[str, Any]]] = {
    "bitget": {"publicMarginGetV2MarginCurrencies": _NO_ROWS},
    "gate": {"publicMarginGetCurrencyPairs": []},
    "kucoin": {"privateGetMarginSymbols": {"data": {}}, "privateGetIsolatedSymbols": _NO_ROWS},
    "mexc": {"fetch_swap_markets": []},
}
"""By exchange, the methods that list margin pairs or derivatives, each with the empty result that replaces it."""


def load_only_spot_markets(exchange: Any) -> None:
    """Adapt a new ccxt exchange object. Regional exchanges are subclasses of the one whose API they use."""
    family = {kind.__name__ for kind in type(exchange).__mro__}
    loaded = exchange.options.get("fetchMarkets")
    if isinstance(loaded, dict):
        types = loaded.get("types")
        spot = {name: name == "spot" for name in types} if isinstance(types, dict) else ["spot"]
        exchange.options["fetchMarkets"] = loaded | {"types": spot}
    if family & _NEED_NO_CURRENCIES:
        exchange.has |= {"fetchCurrencies": False}
    if "binance" in family:
        exchange.options["fetchMargins"] = False
    if "bitget" in family:
        _list_only_spot_instruments(exchange)
    for name in family & _UNUSED.keys():
        for method, result in _UNUSED[name].items():
            setattr(exchange, method, _returning(result))


def _returning(result: Any) -> Any:
    async def call(*arguments: object) -> Any:
        return copy.deepcopy(result)

    return call


def _list_only_spot_instruments(exchange: Any) -> None:
    """A unified account at Bitget lists every category of instrument through one method."""
    list_instruments = exchange.publicUtaGetV3MarketInstruments

    async def list_if_spot(query: dict[str, Any]) -> Any:
        return await list_instruments(query) if query.get("category") == "SPOT" else copy.deepcopy(_NO_ROWS)

    exchange.publicUtaGetV3MarketInstruments = list_if_spot
