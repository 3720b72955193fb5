"""How long a leader may pause between two attempts at an exit. The gateway holds a Byzantine leader to these times."""

from __future__ import annotations

from typing import Final

from core.model.node_status import ExitObstacle

PAUSE_MAX_S: Final = 30.0
"""The pause doubles up to this while attempts close nothing, to spare the venue's rate limit."""
QUOTE_PAUSE_MAX_S: Final = 2.0
"""The longest pause while only a quote or the nodes' reports are missing. Such an attempt sends no order."""
_PASSING: Final = frozenset(
    {
        ExitObstacle.UNCONFIRMED,
        ExitObstacle.NO_QUOTE,
        ExitObstacle.WIDE_SPREAD,
        ExitObstacle.EMPTIED_BOOK,
        ExitObstacle.LIMIT_PRICE,
    }
)


def longest_pause_s(obstacle: ExitObstacle) -> float:
    return QUOTE_PAUSE_MAX_S if obstacle in _PASSING else PAUSE_MAX_S
