"""Only a FIX rejection with a definite reason ends an order."""

import pytest

from core.exchanges.connectors.fix.refusals import is_definite
from core.exchanges.protocols.fix.message import FixMessage


@pytest.mark.parametrize(
    ("fields", "ends_order"),
    [
        ({35: "8", 39: "8", 103: "3", 14: "0.0"}, True),
        ({35: "3", 373: "1"}, True),
        ({35: "j", 380: "2"}, True),
        ({35: "8", 39: "8", 103: "6"}, False),
        ({35: "8", 39: "8", 14: "1"}, False),
        ({35: "8", 39: "0"}, False),
        ({35: "8", 39: "8", 58: "Timeout waiting for the matching engine"}, False),
        ({35: "3", 373: "99"}, False),
        ({35: "3"}, False),
        ({35: "j", 380: "0"}, False),
        ({35: "j", 380: "4"}, False),
    ],
)
def test_which_rejections_are_definite(fields: dict[int, str], ends_order: bool) -> None:
    assert is_definite(FixMessage(tuple((tag, value.encode()) for tag, value in fields.items()))) is ends_order
