"""Tables as spreadsheets save them: columns in the user's order, and short dates."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.market.load import load_market
from core.model.market.errors import MarketDataError
from tests.support.market.backtests import ROWS, day


@pytest.mark.parametrize(("header", "is_reported"), [("SPY,AGG", True), ("AGG,SPY", False)])
def test_reordered_columns_are_reported(tmp_path: Path, header: str, is_reported: bool) -> None:
    path = tmp_path / "prices.csv"
    path.write_text("\n".join([f"date,{header}", *(f"{day(row)},10,20" for row in range(ROWS))]), encoding="utf-8")
    data = load_market(path)
    assert data.spec.symbols == ("AGG", "SPY")
    assert any("unlike the columns: AGG, SPY" in each for each in data.remarks) == is_reported


def test_two_digit_years_are_refused_with_the_remedy(tmp_path: Path) -> None:
    path = tmp_path / "prices.csv"
    path.write_text("Date,Close\n8/19/04,100\n8/20/04,101\n", encoding="utf-8")
    with pytest.raises(MarketDataError, match="four-digit years"):
        load_market(path)
