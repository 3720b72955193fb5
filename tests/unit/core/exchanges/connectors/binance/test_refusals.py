"""Which of Binance's errors end an order at once."""

import pytest

from core.exchanges.connectors.binance.refusals import is_definite


@pytest.mark.parametrize("code", [-1018, -1108])
def test_an_overflowing_parameter_is_a_refusal_under_both_of_its_codes(code: int) -> None:
    assert is_definite(code, "Parameter 'quantity' overflowed.")
