"""How deposits and withdrawals change the equity from which a day's loss is measured."""

from __future__ import annotations


def scaled_opening_equity(opening: int, transferred: int, *, equity: int, cash: int, last_equity: int | None) -> int:
    """Return the day's opening equity after a bar's net transfers.

    `equity` and `cash` are those at the bar's close, and `last_equity` is the equity at the close before.
    """
    # The time of a transfer within its bar is unknown. A withdrawal counts at the end and a deposit at the start,
    # so that the bar's result is not measured against less than was at stake.
    if transferred < 0 or last_equity is None:
        return _scaled(opening, transferred, before=equity - transferred)
    # But a deposit that is still cash had no part in a loss, and must not dilute it.
    has_lost = equity - transferred < last_equity
    idle = min(transferred, max(cash, 0)) if has_lost else 0
    opening = _scaled(opening, transferred - idle, before=last_equity)
    return _scaled(opening, idle, before=equity - idle)


def _scaled(opening: int, transferred: int, *, before: int) -> int:
    if before > 0 and opening > 0:
        return opening * (before + transferred) // before
    return opening + transferred
