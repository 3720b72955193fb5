"""How long a leader may pause between two attempts at a due order. The gateway holds a Byzantine leader to this."""

from __future__ import annotations

from typing import Final

from core.model.node_status import ExitObstacle

PAUSE_MAX_S: Final = 30.0
"""The pause doubles up to this while attempts close nothing, to spare the venue's rate limit."""
QUOTE_PAUSE_MAX_S: Final = 2.0
"""The longest pause while only a quote or a report is missing. Such an attempt sends no order."""
PRICE_PAUSE_MAX_S: Final = 5.0
"""The longest pause while an order waits for its price. That may last all day, and each attempt may read the book."""
_AWAITING_PRICE: Final = frozenset({ExitObstacle.TOO_DEAR, ExitObstacle.BEYOND_STOP, ExitObstacle.TARGET_MISSED})
_PASSING: Final = frozenset(
    {
        ExitObstacle.UNCONFIRMED,
        ExitObstacle.NO_QUOTE,
        ExitObstacle.WIDE_SPREAD,
        ExitObstacle.EMPTIED_BOOK,
        ExitObstacle.IN_DOUBT,
    }
)
_ENDING_UNANNOUNCED: Final = frozenset({ExitObstacle.PRICE_BAND, ExitObstacle.RATE_LIMIT, ExitObstacle.NOT_TRADED})
"""The venue's own obstacles. Only another attempt shows that one has ended, which a fired stop must not wait for."""


def longest_pause_s(obstacle: ExitObstacle, *, is_stop: bool = False) -> float:
    if is_stop and obstacle in _ENDING_UNANNOUNCED:
        return QUOTE_PAUSE_MAX_S
    if obstacle in _AWAITING_PRICE:
        return PRICE_PAUSE_MAX_S
    return QUOTE_PAUSE_MAX_S if obstacle in _PASSING else PAUSE_MAX_S
