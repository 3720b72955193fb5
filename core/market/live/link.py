"""Keeps a connection to an exchange open, reconnecting with backoff and respecting any wait that it demands."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Final, NoReturn

from core.market.live.source import SourceError

FIRST_WAIT_S: Final = 0.5
WAIT_S_MAX: Final = 10.0
"""Longest back-off. The host's budget (`core.market.live.budget`) lengthens it when many streams are down."""
UPHELD_S: Final = 60.0
"""A connection that lasts this long resets the back-off."""


async def keep_linked(follow: Callable[[], Awaitable[None]], lost: Callable[[str], None]) -> NoReturn:
    """Call `follow` forever. When it raises SourceError, pass the reason to `lost`, back off and call it again."""
    wait_s = FIRST_WAIT_S
    while True:
        began_s = time.monotonic()
        try:
            await follow()
        except SourceError as error:
            lost(str(error))
            wait_s = FIRST_WAIT_S if time.monotonic() - began_s > UPHELD_S else wait_s
            await asyncio.sleep(max(wait_s, error.wait_s))
            wait_s = min(2 * wait_s, WAIT_S_MAX)
