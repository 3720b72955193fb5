"""Which of ccxt's errors prove that an exchange did not accept an order.

ccxt sorts each exchange's documented error codes into exception classes. Some classes prove a rejection. `InvalidOrder`
and `BadRequest` also cover timeouts, such as bybit's 170146 and kucoin's 408000, so they count only if the message
names a field of the order, such as its price. After any other error the order's outcome is unknown. That includes
`ExchangeError`, which ccxt raises for every code that it does not know, and `OnMaintenance`, which also covers an
unreachable matching engine. Refusals that ccxt puts into such a class are listed by exchange.
"""

from __future__ import annotations

import re
from typing import Final

from core.exchanges.connectors.binance.refusals import is_definite as is_definite_at_binance
from core.exchanges.connectors.ccxt.order_ids import SAME_API
from core.exchanges.connectors.connector import is_inconclusive

_DEFINITE: Final = frozenset(
    {
        *("AuthenticationError", "PermissionDenied", "AccountNotEnabled", "AccountSuspended", "RestrictedLocation"),
        *("InsufficientFunds", "BadSymbol", "MarketClosed", "OrderImmediatelyFillable", "OrderNotFillable"),
        *("ArgumentsRequired", "NotSupported", "InvalidNonce", "RateLimitExceeded", "DDoSProtection"),
    }
)
_MIXED: Final = frozenset({"InvalidOrder", "BadRequest"})
_ORDER_TERM: Final = re.compile(
    r"price|amount|quantity|qty|size|volume|notional|precision|decimal|minimum|maximum|order value|balance|funds|param",
    re.IGNORECASE,
)
_REFUSALS: Final = {
    "bitget": r'"code":\s*"(30008|41114|43115)"',
    "bitvavo": r'"errorCode":\s*(230|231|235)\b',
    "bybit": r'"retCode":\s*(170005|17011[567]|170121|170151|170157|170159|170210|170217|170241)\b',
    "cryptocom": r'"code":\s*(325|43005)\b',
    "gate": r'"label":\s*"TOO_MANY_ORDERS"',
    "htx": r'"err-code":\s*"order-(value-min-error|holding-limit-failed)"',
    "kraken": r'"(EAPI:Invalid signature|EService:Market in \w+_only mode|EOrder:(Invalid price|Tick size check failed'
    r"|(Cost|Order) minimum not met|(Orders|Domain rate) limit exceeded))",
    "kucoin": r'"code":\s*"400200"',
    "mexc": r'"code":\s*(30000|30001|30014|30016|30021|30025|30027|30028|30029|30041)\b',
    "okx": r'"(code|sCode)":\s*"(50061|50100|51025)"',
    "whitebit": r'"(Too many requests|Your nonce is more than|Nonce not provided)',
}
"""By exchange, a pattern for the refusals that ccxt's class does not identify: a restricted market, too many orders, a
broken order rule, or a bad nonce. Sources: ccxt's error tables, and those of Kraken and WhiteBIT."""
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
    if (listed := _REFUSALS.get(SAME_API.get(exchange, exchange))) and re.search(listed, text):
        return True
    return kind in _DEFINITE or (kind in _MIXED and _ORDER_TERM.search(text) is not None)
