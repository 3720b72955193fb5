"""A replicated state with two gateways, and the entries that they and a leader write."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import numpy as np
from nacl.signing import SigningKey

from core.model.proposals import Side
from core.model.records import OrderState
from core.model.rules import NEWEST_RULES
from core.model.state.entries import (
    REPORT_DTYPE,
    REPORT_STATES,
    Applied,
    ReportBatch,
    encode_appointment,
    encode_reports,
    opinion_bytes,
    report_bytes,
)
from core.model.state.generations import NONCE_BYTES, sign_candidacy
from core.model.state.handover import Handover, decode_handover, encode_handover
from core.model.toggles import Serialization
from core.session.store import GATEWAY_ID
from tests.support.state.machine import KEYS, committed, encoded, judged, make_state, proposals

STANDBY_ID = GATEWAY_ID + 1
SIGNING_KEYS = KEYS | {STANDBY_ID: SigningKey(b"s" * 32)}
DEADLINE_MS = 4_000_000_000_000
PRICE_TICKS = 5_000


def signer(member: int) -> Callable[[bytes], bytes]:
    return lambda data: SIGNING_KEYS[member].sign(data).signature


class Log:
    """A state, and one method for each kind of entry that is applied to it."""

    def __init__(self, rules: int = NEWEST_RULES) -> None:
        self.state = make_state(rules=rules)
        self.state.generations.keys[STANDBY_ID] = SIGNING_KEYS[STANDBY_ID].verify_key.encode()

    def apply(self, payload: bytes) -> Applied:
        return self.state.apply(committed(self.state.applied_index + 1, payload))

    def appointment(self, gateway: int = GATEWAY_ID) -> bytes:
        number = self.state.generations.current.number
        return encode_appointment(sign_candidacy(gateway, bytes([number + 1]) * NONCE_BYTES, number, signer(gateway)))

    def appoint(self, gateway: int = GATEWAY_ID) -> Handover:
        assert not self.apply(self.appointment(gateway)).problem
        return decode_handover(encode_handover(self.state, 1))

    def decisions(self, *instruments: int, generation: int | None = None) -> bytes:
        """Return the next step's decisions to buy 10 lots of each instrument."""
        rows = proposals(int(self.state.decided_step.max()) + 1, *((i, Side.BUY, 10, PRICE_TICKS) for i in instruments))
        batch = judged(self.state, rows)
        opinions = tuple(
            replace(each, signature=signer(each.peer)(opinion_bytes(each.peer, rows, each.opinions, None, DEADLINE_MS)))
            for each in batch.opinions
        )
        number = generation or self.state.generations.current.number
        return encoded(replace(batch, opinions=opinions, generation=number, deadline_ms=DEADLINE_MS))

    def buy(self, instrument: int) -> str:
        """Decide an order, and return its client order id."""
        (decision,) = self.apply(self.decisions(instrument)).accepted
        return decision.client_order_id

    def report(self, name: str, state: OrderState, trade_id: int = 0, lots: int = 0, price: int = PRICE_TICKS) -> bytes:
        """Return the current generation's next report."""
        current = self.state.generations.current
        row = (self.state.last_report + 1, trade_id, lots, price, 0, name.encode(), REPORT_STATES.index(state))
        rows = np.array([row], REPORT_DTYPE)
        signature = signer(current.gateway)(report_bytes(rows, current.number))
        return encode_reports(ReportBatch(rows, signature, current.number, current.gateway), Serialization.CAPNP)
