"""Moves encoded values into and out of the attributes of a strategy's instance."""

from __future__ import annotations

from typing import Any

from core.model.state.remembered_codec import RememberedError, decode_values, encode_values
from core.strategy.api import Market, Remembered, Strategy
from core.strategy.load import described


def remembered_names(kind: type[Strategy]) -> tuple[str, ...]:
    """Return the names that a class declares with `remembered`, sorted so that their order in it does not matter."""
    return tuple(sorted(described(kind, Remembered)))


class RememberedAttributes:
    """The remembered attributes of one instance whose `start` has just returned. Raises RememberedError."""

    def __init__(self, strategy: Strategy) -> None:
        for name, value in vars(strategy).items():
            if isinstance(value, Remembered):
                raise RememberedError(f"`self.{name} = remembered(...)` has no effect; declare `{name}` in the class")
        self._strategy = strategy
        self._names = remembered_names(type(strategy))
        self._initial = self.encoded()
        """The defaults, or what `start` has assigned instead."""

    def encoded(self) -> bytes:
        return encode_values({name: getattr(self._strategy, name) for name in self._names})

    def signals_from(self, data: bytes, market: Market) -> Any:
        """Call the strategy with the values in `data`. An attribute that `data` lacks gets its initial value."""
        values = decode_values(data or self._initial)
        if not all(name in values for name in self._names):
            values = decode_values(self._initial) | values
        for name in self._names:
            setattr(self._strategy, name, values[name])
        return self._strategy.signals(market)
