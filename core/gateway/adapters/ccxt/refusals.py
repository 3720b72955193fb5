"""Which of ccxt's errors prove that an exchange did not accept an order.

ccxt sorts each exchange's documented error codes into exception classes. Some classes prove a rejection. `InvalidOrder`
and `BadRequest` also cover timeouts, such as bybit's 170146 and kucoin's 408000, so they count only if the message
names a field of the order, such as its price. After any other error the order's outcome is unknown. That includes
`ExchangeError`, which ccxt raises for every code that it does not know.
"""

from __future__ import annotations

import re
from typing import Final

from core.gateway.adapters.binance.refusals import is_definite as is_definite_at_binance
from core.gateway.connector import is_inconclusive

_DEFINITE: Final = frozenset(
    {
        *("AuthenticationError", "PermissionDenied", "AccountNotEnabled", "AccountSuspended", "RestrictedLocation"),
        *("InsufficientFunds", "BadSymbol", "MarketClosed", "OrderImmediatelyFillable", "OrderNotFillable"),
        *("ArgumentsRequired", "NotSupported"),
    }
)
_MIXED: Final = frozenset({"InvalidOrder", "BadRequest"})
_ORDER_TERM: Final = re.compile(
    r"price|amount|quantity|qty|size|volume|notional|precision|decimal|minimum|maximum|order value|balance|funds|param",
    re.IGNORECASE,
)
_CODE: Final = re.compile(r'"code":\s*"?(-?\d{1,18})')
_TOO_MANY_REQUESTS: Final = 429


def code_of(error: BaseException) -> int:
    """Return the exchange's own code in an error's text, or 0 if there is none."""
    found = _CODE.search(str(error))
    return int(found[1]) if found else 0


def is_definite(exchange: str, error: Exception, status: int) -> bool:
    """Return whether an error proves that the request had no effect. `status` is the HTTP status, or 0 if none."""
    kind, text = type(error).__name__, str(error)
    if status >= 500 or status in (408, 409):
        return False
    if exchange == "binance" and code_of(error):
        return is_definite_at_binance(code_of(error), text)
    if status == _TOO_MANY_REQUESTS:
        return True
    if is_inconclusive(text):
        return False
    return kind in _DEFINITE or (kind in _MIXED and _ORDER_TERM.search(text) is not None)
