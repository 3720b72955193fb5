"""The path of the order API. It has its own module, so that checking an address loads no WebSocket library."""

from typing import Final

PATH: Final = "/ws-api/v3"
