"""The conditions that an operator can inject into a running swarm, to see when each toggle pays."""

from __future__ import annotations

from enum import StrEnum


class Condition(StrEnum):
    """An injected condition. Its value is the name that is shown and recorded."""

    NONE = "none"
    DATA_CENTRE = "one data centre"
    REGION = "one region"
    CONTINENTS = "two continents"
    LOSSY_LINK = "a lossy link"
    SLOW_EXCHANGE = "a slow exchange"
