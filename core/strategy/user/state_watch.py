"""Notices a strategy that changes its own attributes between steps."""

from __future__ import annotations

import contextlib
import pickle
import sys
import zlib
from typing import Any, Final

from core.strategy.api import Strategy

_BYTES_MAX: Final = 64 * 1024
"""How much of each attribute is compared, so that a large model costs no more than a small one."""
_CONTENT_EVERY: Final = 251
"""Calls between full comparisons of the attributes. It is prime, so that it does not align with a strategy's period."""
_FIRST_CALLS: Final = 8
_TORCH_IGNORED: Final = ("training", "_flat_weight_refs")
"""The second holds the weak references of a recurrent layer, which cannot be pickled."""
_OURS: Final = ("_parts", "_switch_", "_parameter_", "_remembered_")
"""Prefixes of the attributes in which tradetui keeps spans, switches, parameters and remembered values."""


class StateWatch:
    """Compares a strategy's attributes with their values after `start`.

    Assignments are detected at every call. Changes within an object, such as `self.seen.append(x)`, cost more to
    detect, so they are checked at the first calls and then at growing intervals.
    """

    def __init__(self, strategy: Strategy | None = None) -> None:
        self.follow(strategy)
        self._calls = 0
        self.changed = ""
        """Name of the first attribute that was seen to change."""

    def follow(self, strategy: Strategy | None) -> None:
        """Watch another instance from now on, or none. The intervals keep growing, so frequent fits cost little."""
        self._strategy = Strategy() if strategy is None else strategy
        self._values = dict(vars(self._strategy))
        self._checksums = self._current_checksums()

    def look(self) -> None:
        """Update `changed`. Call it after each `signals`, inside the error handling: pickling runs the strategy's
        code."""
        if self.changed:
            return
        self._calls = calls = self._calls + 1
        if calls <= _FIRST_CALLS or calls.bit_count() == 1 or calls % _CONTENT_EVERY == 0:
            before, now = self._checksums, self._current_checksums()
            self.changed = next((name for name in now | before if now.get(name) != before.get(name)), "")
            return
        for name, value in vars(self._strategy).items():
            if value is not self._values.get(name, self) and not name.startswith(_OURS):
                if _checksum(value) != self._checksums.get(name):
                    self.changed = name
                    return
                self._values[name] = value

    def _current_checksums(self) -> dict[str, tuple[int, int]]:
        # `seen = []` in the class body is reached through `self` too.
        shared = {
            name: value
            for kind in reversed(type(self._strategy).__mro__)
            for name, value in vars(kind).items()
            if not name.startswith(("__", "_abc_")) and not hasattr(type(value), "__get__")
        }
        attributes = shared | vars(self._strategy)
        return {name: _checksum(value) for name, value in attributes.items() if not name.startswith(_OURS)}


def state_warning(name: str, attribute: str) -> str:
    """Explain why the strategy called `name` should not change `attribute`."""
    return (
        f"{name} changes self.{attribute} between steps. Each node runs its own instance, and nodes restart and skip"
        " steps, so signals that depend on it will differ between nodes and from a backtest. Compute the value from"
        " `market` (history, positions, entry_prices, bars_held), or set it once in start()"
    )


class _Checksum:
    """A file-like target for `pickle` that keeps only a checksum of the first `_BYTES_MAX` bytes."""

    def __init__(self) -> None:
        self.value = self._size = 0

    def write(self, data: Any) -> None:
        raw = pickle.PickleBuffer(data).raw()
        self.value = zlib.crc32(raw[: _BYTES_MAX - self._size], self.value)
        self._size += len(raw)
        if self._size >= _BYTES_MAX:
            raise OverflowError


class _TorchPickler(pickle.Pickler):
    """Leaves out the mode of PyTorch's modules, because `self.model.eval()` in `signals` keeps no state."""

    def reducer_override(self, value: Any) -> Any:
        if not isinstance(value, sys.modules["torch.nn"].Module):
            return NotImplemented
        return list, ([each for name, each in vars(value).items() if name not in _TORCH_IGNORED],)


def _checksum(value: Any) -> tuple[int, int]:
    checksum = _Checksum()
    kind = _TorchPickler if "torch.nn" in sys.modules else pickle.Pickler
    pickler = kind(checksum, protocol=5)
    pickler.fast = True  # without the memo, equal values give equal bytes
    with contextlib.suppress(Exception):  # too large, cyclic or not picklable: compare what was written until then
        pickler.dump(value)
    return checksum.value, len(value) if isinstance(value, (list, dict, set)) else 0
