"""A replicated state with an operator, and signed changes of the trading state."""

from __future__ import annotations

from nacl.signing import SigningKey

from core.model.state.machine import SwarmState
from core.model.state.signed_changes import TradingChange, TradingState, sign_trading
from core.session.store import GATEWAY_ID, OPERATOR_ID
from tests.support.state.machine import KEYS, make_state

ACTIVE, REDUCING, HALTED = TradingState.ACTIVE, TradingState.REDUCING, TradingState.HALTED
OPERATOR = SigningKey(b"o" * 32)
TRADING_KEYS = {OPERATOR_ID: OPERATOR.verify_key.encode(), GATEWAY_ID: KEYS[GATEWAY_ID].verify_key.encode()}


def press(state: TradingState, pressed_ns: int, signer: int = OPERATOR_ID, key: SigningKey = OPERATOR) -> TradingChange:
    return sign_trading(state, pressed_ns, signer, "a test", lambda data: key.sign(data).signature)


def state_with_operator() -> SwarmState:
    state = make_state()
    state.trading_keys = TRADING_KEYS
    return state
