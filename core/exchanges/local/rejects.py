"""Rejections with Binance Spot's error codes and messages.

Source: Binance Spot API documentation, "Error codes for Binance" (codes -1000 to -2015).
"""

from __future__ import annotations


class VenueReject(Exception):
    """The venue refused a request, and changed nothing. `status` is the HTTP-like status of the WebSocket API."""

    def __init__(self, code: int, message: str, status: int = 400, retry_at_ms: int | None = None) -> None:
        """`retry_at_ms` is the time at which a rate-limited request may be retried."""
        super().__init__(f"{code} {message}")
        self.code = code
        self.message = message
        self.status = status
        self.retry_at_ms = retry_at_ms


UNKNOWN_ERROR = -1000
TOO_MANY_REQUESTS = -1003
TIMEOUT = -1007
TOO_MANY_ORDERS = -1015
TIMESTAMP = -1021
SIGNATURE = -1022
TOO_MANY_CONNECTIONS = -1034
FILTER = -1013
UNSUPPORTED = -1020
ILLEGAL_PARAMETER = -1100
MISSING_PARAMETER = -1102
NEEDLESS_PARAMETER = -1106
TIME_IN_FORCE = -1115
ORDER_TYPE = -1116
SIDE = -1117
INTERVAL = -1120
SYMBOL = -1121
LONG_INTERVAL = -1127
BAD_COMBINATION = -1128
TICKER_TYPE = -1139
CANCEL_RESTRICTIONS = -1145
DUPLICATE_SYMBOLS = -1151
SYMBOL_STATUS = -1220
NEW_ORDER = -2010
CANCEL = -2011
NO_SUCH_ORDER = -2013
SUBSCRIBED = -2035
AMEND = -2038
CLIENT_ORDER_ID = -2039
API_KEY = -2015


def filter_failure(name: str, code: int = FILTER) -> VenueReject:
    """A filter that only the matching engine can check fails with the code of the request, such as `NEW_ORDER`."""
    return VenueReject(code, f"Filter failure: {name}")


def invalid_symbol() -> VenueReject:
    return VenueReject(SYMBOL, "Invalid symbol.")


def duplicate_order() -> VenueReject:
    return VenueReject(NEW_ORDER, "Duplicate order sent.")


def insufficient_balance() -> VenueReject:
    return VenueReject(NEW_ORDER, "Account has insufficient balance for requested action.")


def would_take() -> VenueReject:
    return VenueReject(NEW_ORDER, "Order would immediately match and take.")


def would_trigger() -> VenueReject:
    return VenueReject(NEW_ORDER, "Order would trigger immediately.")


def unsupported_order(kind: str) -> VenueReject:
    return VenueReject(NEW_ORDER, f"{kind.replace('_', ' ').capitalize()} orders are not supported for this symbol.")


def injected_reject() -> VenueReject:
    return VenueReject(NEW_ORDER, "Order refused by the setting reject_rate.")


def market_closed() -> VenueReject:
    return VenueReject(NEW_ORDER, "Market is closed.")


def amend_rejected(why: str) -> VenueReject:
    return VenueReject(AMEND, f"The order amendment is rejected: {why}")


def unknown_order_sent() -> VenueReject:
    return VenueReject(CANCEL, "Unknown order sent.")


def no_such_order() -> VenueReject:
    return VenueReject(NO_SUCH_ORDER, "Order does not exist.")


def missing_parameter(name: str) -> VenueReject:
    return VenueReject(MISSING_PARAMETER, f"Mandatory parameter '{name}' was not sent, was empty/null, or malformed.")


def needless_parameter(name: str) -> VenueReject:
    return VenueReject(NEEDLESS_PARAMETER, f"Parameter '{name}' sent when not required.")


def illegal_parameter(name: str) -> VenueReject:
    return VenueReject(ILLEGAL_PARAMETER, f"Illegal characters found in parameter '{name}'.")
