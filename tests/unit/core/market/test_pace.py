from __future__ import annotations

import pytest

from core.market.pace import seconds_per_step


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("max", 0.0), ("1/s", 1.0), ("20/s", 0.05), ("0.5/s", 2.0), (".25/s", 4.0), (" MAX ", 0.0), ("2 / s", 0.5)],
)
def test_a_pace_is_read(text: str, seconds: float) -> None:
    assert seconds_per_step(text) == seconds


@pytest.mark.parametrize(
    "text",
    ["", "fast", "0/s", "0.0/s", "-1/s", "1", "1/m", "nan/s", "inf/s", "1e3/s", "1//s", "0." + "0" * 320 + "1/s"],
)
def test_a_bad_pace_is_named(text: str) -> None:
    with pytest.raises(ValueError, match="pace") as caught:
        seconds_per_step(text)
    assert repr(text) in str(caught.value)
