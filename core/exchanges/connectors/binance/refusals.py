"""Which of Binance's errors prove that a request had no effect.

Source: Binance Spot API documentation, "Error codes for Binance". After a code that is not listed here, the order's
outcome is unknown. That includes -1000, -1001, -1006, -1007 and -1008, and every code that Binance adds later.
"""

from __future__ import annotations

from typing import Final

_ACCESS: Final = (-1002, -1021, -1022, -2014, -2015)
_RATE_LIMITS: Final = (-1003, -1015, -1034)
_BAD_REQUEST: Final = (
    *(-1013, -1014, -1018, -1020, -1100, -1101, -1102, -1103, -1104, -1105, -1106, -1108, -1111, -1112),
    *(-1114, -1115, -1116, -1117, -1118, -1119, -1121, -1128, -1130, -1131, -1134, -1135, -1145),
)
_MATCHING_ENGINE: Final = (-1010, -2010, -2011, -2013, -2038)
_DEFINITE: Final = frozenset((*_ACCESS, *_RATE_LIMITS, *_BAD_REQUEST, *_MATCHING_ENGINE))


def is_definite(code: int, message: str) -> bool:
    """Return whether an error proves that the request had no effect. A duplicate-order error shows that the order
    exists, so it does not count."""
    return code in _DEFINITE and "Duplicate order" not in message
