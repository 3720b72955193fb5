"""Describes a FIX counterparty: its identity, the extra fields it requires and the queries it supports."""

from __future__ import annotations

from collections.abc import Set
from dataclasses import dataclass
from typing import Final, Literal

from core.exchanges.protocols.fix.message import Pairs
from core.exchanges.protocols.fix.session import COMP_ID, logon_signature
from core.session.credentials import Credentials
from core.session.settings.fix_choices import QUESTIONS

SENDER: Final = "GATEWAY"


OF_ANY: Final = frozenset({1, 22, 48, 65, 167, 200, 207, 460, 461, 541})
"""Tags for the account and the instrument, which cancels and queries must carry just as orders do."""


@dataclass(frozen=True, slots=True)
class Counterparty:
    """A FIX counterparty's requirements, as configured by the operator. The defaults fit the embedded venue."""

    sender: str = SENDER
    """Our CompID."""
    target: str = COMP_ID
    """The counterparty's CompID."""
    logon: Literal["signature", "password", "none"] = "signature"
    """How the Logon authenticates: with the embedded venue's signature, with Username and Password, or not at all."""
    resets: bool = False
    """Whether each Logon resets the sequence numbers to 1 (ResetSeqNumFlag)."""
    questions: frozenset[str] = frozenset(QUESTIONS)
    """The supported subset of `QUESTIONS`. Without `trades`, fills are known only from execution reports; without
    `positions`, positions are derived from our own trades."""
    order_fields: tuple[tuple[int, str], ...] = ()
    """Extra fields for every order, such as Account (1)."""
    heartbeat_s: int = 0
    """Seconds between heartbeats; 0 uses the gateway's setting."""

    def logon_fields(self, keys: Credentials, sequence: int, sent: str) -> Pairs:
        if self.logon == "password":
            return [(553, keys.api_key), (554, keys.secret)]
        signature = logon_signature(keys.secret, self.sender, self.target, sequence, sent)
        return [(553, keys.api_key), (95, len(signature)), (96, signature)]

    def with_fields(self, pairs: Pairs, of: Set[int] | None = None) -> Pairs:
        """Return `pairs` plus the configured `order_fields` that it lacks. If `of` is given, add only those tags."""
        taken = {tag for tag, _ in pairs}
        more = [(tag, value) for tag, value in self.order_fields if tag not in taken and (of is None or tag in of)]
        return [*pairs, *more]
