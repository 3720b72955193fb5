"""Parses the settings that adapt FIX messages to a counterparty."""

from __future__ import annotations

ORDERS, TRADES, POSITIONS, SECURITIES = QUESTIONS = ("orders", "trades", "positions", "securities")
"""Queries that a counterparty may support besides a single order's status: OrderMassStatusRequest,
TradeCaptureReportRequest, RequestForPositions and SecurityListRequest."""


def parse_questions(text: str) -> frozenset[str]:
    """Parse a subset of `QUESTIONS`, such as `orders,trades`. Raises ValueError for an unknown query."""
    found = frozenset(part.strip() for part in text.split(",") if part.strip())
    for unknown in sorted(found.difference(QUESTIONS)):
        raise ValueError(f"unknown FIX query {unknown!r}: expected one of {', '.join(QUESTIONS)}")
    return found


def parse_fields(text: str) -> tuple[tuple[int, str], ...]:
    """Parse text such as `1=ACCOUNT,21=1` into (tag, value) pairs. Raises ValueError for an invalid field."""
    found = []
    for part in filter(None, text.split(",")):
        tag, _, value = part.strip().partition("=")
        if not tag.isdecimal() or not value or not value.isprintable():
            raise ValueError(f"{part!r} is not a FIX field; must be TAG=VALUE, such as 1=ACCOUNT")
        found.append((int(tag), value))
    return tuple(found)
