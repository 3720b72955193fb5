"""Passes a bundled market from the command that has checked it to the early supervisor, which saves loading it again.

The bytes are a pickle, so they must only travel through the unnamed file that these two processes share. A user's own
files are always loaded again: they may be large, and a session reads them by the rules that it has stored.
"""

from __future__ import annotations

import io
import pickle
from typing import Any

import numpy as np

from core.market.events import MarketData
from core.market.shipped import SHIPPED_MARKETS
from core.session.settings import Settings
from core.session.store import Session


class _Pickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        """Restore numpy's own dtype objects instead of copies, because some of its fast paths compare by identity."""
        if isinstance(value, np.dtype) and value.isbuiltin:
            return np.dtype, (value.char,)
        return NotImplemented


def pack_market(settings: Settings, data: MarketData) -> bytes:
    """Serialise `data`, which was loaded with `settings`. Return no bytes if the supervisor must load it itself."""
    if settings.data not in SHIPPED_MARKETS or settings.wanted_units.as_released:
        return b""
    packed = io.BytesIO()
    _Pickler(packed, pickle.HIGHEST_PROTOCOL).dump((_inputs(settings), data))
    return packed.getvalue()


def unpack_market(packed: bytes, session: Session) -> MarketData | None:
    """Return the market from `pack_market` if it is the one that `session` would load; otherwise None."""
    data: MarketData
    try:
        inputs, data = pickle.loads(packed)
    except (EOFError, pickle.UnpicklingError):  # Nothing was packed, or a full disk has cut it short.
        return None
    is_same = inputs == _inputs(session.settings()) and data.spec.traded == session.instruments()
    return data if is_same else None


def _inputs(settings: Settings) -> tuple[object, ...]:
    return settings.data, settings.data_reading, settings.wanted_units
