"""Checks the symbols of a request as Binance Spot does: their characters, whether they exist, and their status.

Source: Binance Spot API documentation, errors -1100, -1121 and -1220. The documentation does not list the legal
characters; Binance's -1100 responses do.
"""

from __future__ import annotations

import re
from typing import Any, Final

from core.exchanges.local import rejects
from core.exchanges.local.exchange import Exchange
from core.exchanges.local.parameters import Params, texts
from core.exchanges.local.rejects import VenueReject

_CHARACTER: Final = r"(?:[^\Wa-z]|[-.])"
_NAME: Final = re.compile(rf"{_CHARACTER}{{1,50}}")
_NAMES: Final = re.compile(rf'\[(?:"{_NAME.pattern}"(?:,"{_NAME.pattern}")*)?\]')
"""REST checks the text of `symbols` before parsing it, so spaces and JSON escapes are illegal."""
_RANGE: Final = r"[\w\-._&&[^a-z]]{1,50}"
_STATUS_METHODS: Final = ("depth", "ticker")


def legal_symbol(name: str) -> str:
    """Return `name` in upper case and without the characters that a request may not contain."""
    return "".join(re.findall(_CHARACTER, name.upper()))[:50]


def check_symbols(params: Params, exchange: Exchange) -> None:
    """Raise VenueReject if `symbol` or `symbols` has an illegal character or names a removed symbol."""
    one, several = params.get("symbol"), params.get("symbols")
    if isinstance(several, str) and not _NAMES.fullmatch(several):
        raise _illegal("symbols", rf'^\[("{_RANGE}"(,"{_RANGE}"){{0,}}){{0,1}}\]$')
    named = [("symbol", one)] if isinstance(one, str) and one else []
    for parameter, name in (*named, *(("symbols", name) for name in texts(params, "symbols") or ())):
        at = exchange.scale.index.get(name)
        if at is None and not _NAME.fullmatch(name):
            raise _illegal(parameter, f"^{_RANGE}$")
        if at is not None and exchange.rules[at].is_removed:
            raise rejects.invalid_symbol()


def filter_by_status(method: str, params: Params, result: Any, exchange: Exchange) -> Any:
    """Apply `symbolStatus` to the result of a depth or ticker request, and leave out removed symbols."""
    if not method.startswith(_STATUS_METHODS):
        return result
    wanted = params.get("symbolStatus")

    def is_shown(symbol: str) -> bool:
        rules = exchange.rules[exchange.scale.index[symbol]]
        return not rules.is_removed and wanted in (None, rules.status)

    if isinstance(result, list):
        return [row for row in result if is_shown(row["symbol"])]
    if not is_shown(params["symbol"]):
        raise VenueReject(rejects.SYMBOL_STATUS, "The symbol's status does not match the requested symbolStatus.")
    return result


def _illegal(parameter: str, legal: str) -> VenueReject:
    text = f"Illegal characters found in parameter '{parameter}'; legal range is '{legal}'."
    return VenueReject(rejects.ILLEGAL_PARAMETER, text)
