"""Which FIX messages prove that the counterparty did not take an order.

Source: FIX 4.4 specification: SessionRejectReason (373), BusinessRejectReason (380) and OrdRejReason (103).
"""

from __future__ import annotations

from typing import Final

from core.exchanges.connectors.connector import is_inconclusive
from core.exchanges.protocols.fix.message import FixMessage
from core.exchanges.protocols.fix.session import REJECT

BUSINESS_REJECT: Final = "j"
_SESSION_REASONS: Final = frozenset(map(str, range(18)))
"""The SessionRejectReasons that prove a message never reached the application: all but 99, "other"."""
_BUSINESS_REASONS: Final = frozenset("12356")
"""The BusinessRejectReasons that prove a rejection: unknown id, unknown security, unsupported type, missing field, not
authorised. "Other" and "not available" prove nothing."""
_DUPLICATES: Final = ("6", "7")


def is_definite(message: FixMessage) -> bool:
    """Return whether a Reject, BusinessMessageReject or ExecutionReport proves that the order was not accepted."""
    if is_inconclusive(message.get(58) or ""):
        return False
    if message.kind == REJECT:
        return message.get(373) in _SESSION_REASONS
    if message.kind == BUSINESS_REJECT:
        return message.get(380) in _BUSINESS_REASONS
    has_fills = bool((message.get(14) or "").strip("0."))
    return message.get(39) == "8" and message.get(103) not in _DUPLICATES and not has_fills
