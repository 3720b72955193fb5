"""Which strategies are spared extra calls."""

from __future__ import annotations

from typing import Any

import numpy as np
import pytest

from core.strategy.api import Strategy
from core.strategy.user.side_effects import signals_have_effects

SOURCE = """\
CACHE = {}
def remember(value):
    CACHE["last"] = value
class Tested(Strategy):
    seen = []
    def signals(self, market):
        STATEMENT
"""


@pytest.mark.parametrize(
    ("statement", "in_signals"),
    [
        ("global count; count = 1", True),
        ("CACHE[market.step] += 1", True),
        ("[remember(each) for each in market.closes]", True),
        ("self.seen.append(1)", True),
        ("Tested.calls = 1", True),
        ("market.file.write('x')", True),
        ("self.last = market", True),
        ("own = list(self.seen); own.append(1); own[0] = CACHE[0]", False),
        ("print(np.append(self.seen, market.bars.open))", False),
    ],
)
def test_effects_are_found_in_the_code(statement: str, in_signals: bool) -> None:
    names: dict[str, Any] = {"__name__": "idea", "Strategy": Strategy, "np": np}
    exec(SOURCE.replace("STATEMENT", statement), names)
    assert signals_have_effects(names["Tested"]()) == in_signals
