"""Keeps a bot's cautious limits on size until its user lifts them, so that no position grows unasked.

Up to release 0.7 every strategy had these limits. A successor stores the inherited setting, and so passes it on.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from core.session.settings import Settings

KEPT_NOTICE: Final = (
    "this bot keeps its cautious limits on size, so that no position grows unasked; to trade the strategy's sizes in "
    'full, start it with default_limits = "none" (--default-limits none)'
)


def has_cautious_strategy(settings: Settings) -> bool:
    return bool(settings.strategy) and settings.default_limits == "cautious"


def keeps_cautious_limits(settings: Settings, predecessors: Iterable[Settings]) -> bool:
    """Return whether a new session must have cautious limits, although its `settings` do not ask for them."""
    is_default = bool(settings.strategy) and "default_limits" not in settings.model_fields_set
    return is_default and any(map(has_cautious_strategy, predecessors))
