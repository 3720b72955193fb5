"""Describes a FIX counterparty: its identity, the extra fields it requires and the queries it supports."""

from __future__ import annotations

from collections.abc import Set
from dataclasses import dataclass
from typing import Final, Literal

from core.protocols.credentials import Credentials
from core.protocols.fix_message import Pairs
from core.protocols.fix_session import COMP_ID, logon_signature

SENDER: Final = "GATEWAY"

ORDERS, TRADES, POSITIONS, SECURITIES = QUESTIONS = ("orders", "trades", "positions", "securities")
"""What a counterparty may answer beside the status of one order: OrderMassStatusRequest, TradeCaptureReportRequest,
RequestForPositions, SecurityListRequest."""

OF_ANY: Final = frozenset({1, 22, 48, 65, 167, 200, 207, 460, 461, 541})
"""Account and instrument, which cancels and questions name as orders do."""


@dataclass(frozen=True, slots=True)
class Counterparty:
    """The venue as its operator describes it. By default it is ours."""

    sender: str = SENDER
    """Our CompID."""
    target: str = COMP_ID
    """Theirs."""
    logon: Literal["signature", "password", "none"] = "signature"
    """What proves who we are: a signature as our venue wants it, Username and Password, or nothing."""
    resets: bool = False
    """Each Logon begins at number 1 again (ResetSeqNumFlag)."""
    questions: frozenset[str] = frozenset(QUESTIONS)
    """Which of `QUESTIONS` it answers. Without `trades`, fills are known by reports alone; without `positions`, they
    are what we traded."""
    order_fields: tuple[tuple[int, str], ...] = ()
    """What every order carries beside its terms, such as Account (1)."""
    heartbeat_s: int = 0
    """Seconds between heartbeats; 0: by the gateway's settings."""

    def logon_fields(self, keys: Credentials, sequence: int, sent: str) -> Pairs:
        """What a Logon with this number and time proves itself by."""
        if self.logon == "password":
            return [(553, keys.api_key), (554, keys.secret)]
        signature = logon_signature(keys.secret, self.sender, self.target, sequence, sent)
        return [(553, keys.api_key), (95, len(signature)), (96, signature)]

    def with_fields(self, pairs: Pairs, of: Set[int] | None = None) -> Pairs:
        """The fields of an order with what it must carry; of those tags only, where `of` names some."""
        taken = {tag for tag, _ in pairs}
        more = [(tag, value) for tag, value in self.order_fields if tag not in taken and (of is None or tag in of)]
        return [*pairs, *more]


def parse_questions(text: str) -> frozenset[str]:
    """`orders,trades` as some of `QUESTIONS`. Raises ValueError that names the bad part."""
    found = frozenset(part.strip() for part in text.split(",") if part.strip())
    for unknown in sorted(found.difference(QUESTIONS)):
        raise ValueError(f"unknown FIX query {unknown!r}: expected one of {', '.join(QUESTIONS)}")
    return found


def parse_fields(text: str) -> tuple[tuple[int, str], ...]:
    """`1=ACCOUNT,21=1` as tags and values. Raises ValueError that names the bad part."""
    found = []
    for part in filter(None, text.split(",")):
        tag, _, value = part.strip().partition("=")
        if not tag.isdecimal() or not value or not value.isprintable():
            raise ValueError(f"{part!r} is not a FIX field; must be TAG=VALUE, such as 1=ACCOUNT")
        found.append((int(tag), value))
    return tuple(found)
