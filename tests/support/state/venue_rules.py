"""Builds the entries in which a gateway publishes the venue's order rules."""

from __future__ import annotations

from decimal import Decimal

from core.model.orders.rules import InstrumentRules
from core.model.state.entries import Applied, encode_rules_update
from core.model.state.machine import SwarmState
from core.model.state.venue_rules import RulesUpdate
from core.session.store import GATEWAY_ID
from tests.support.state.generations import signer
from tests.support.state.machine import committed

READ_MS = 1_800_000_000_000


def rules(
    tick: str = "0.01", lot: str = "1", quantity: str = "0", value: str = "0", status: str = ""
) -> InstrumentRules:
    return InstrumentRules(Decimal(tick), Decimal(lot), Decimal(quantity), Decimal(value), status)


def update(state: SwarmState, *instruments: InstrumentRules, gateway: int = GATEWAY_ID) -> RulesUpdate:
    """Return an update of the current generation that is later than any in the state."""
    generation = state.generations.current.number
    return RulesUpdate(gateway, generation, state.applied_index + 1, READ_MS, instruments).signed(signer(gateway))


def apply_update(state: SwarmState, signed: RulesUpdate) -> Applied:
    return state.apply(committed(state.applied_index + 1, encode_rules_update(signed)))


def publish(state: SwarmState, *instruments: InstrumentRules) -> None:
    assert not apply_update(state, update(state, *instruments)).problem
