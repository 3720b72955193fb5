"""The names that a strategy's parameters may have, in the settings and in the log."""

from __future__ import annotations

import re

PARAMETER_CHARACTERS_MAX = 100


def is_parameter(name: object) -> bool:
    """Return whether `name` is a valid parameter name: `steps`, or `my_strategy.steps` with several strategies."""
    return (
        isinstance(name, str)
        and len(name) <= PARAMETER_CHARACTERS_MAX
        and re.fullmatch(r"\w+(\.\w+)?", name) is not None
    )
