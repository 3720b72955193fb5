"""Names of the shipped markets. Separate from `load`, so that importing the names is cheap."""

from __future__ import annotations

from typing import Final

SHIPPED_MARKETS: Final = ("us-stocks", "futures-ticks")
