"""Names the exchange behind a host or a ccxt id. All hosts of one exchange share one budget."""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Final

import platformdirs

from net.transport.loopback import is_loopback

_BY_DOMAIN: Final = {
    "testnet.binance.vision": "binance-sandbox",
    "demo-api.binance.com": "binance-demo",
    "demo-stream.binance.com": "binance-demo",
    "demo-ws-api.binance.com": "binance-demo",
    "binance.vision": "binance",
    "binance.com": "binance",
    "binance.us": "binanceus",
}
"""Exchange name by domain; the first match counts. The names are ccxt's ids, so ccxt clients share our budgets."""


def exchange_at(host: str, port: int) -> str:
    """Return the exchange name under which a server's rate limits are counted.

    That is ccxt's id, such as `binance`, for Binance's servers, and `host:port` for any other server.
    """
    host = host.lower()
    for domain, name in _BY_DOMAIN.items():
        if f".{host}".endswith(f".{domain}"):
            return name
    return f"{'localhost' if is_loopback(host) else host}:{port}"


def budget_file(exchange: str) -> Path:
    """Return the file in which this host's processes count their use of an exchange's rate limits.

    It is under `TRADETUI_HOME`, or else in the user's cache folder, which is writable for system services too.
    """
    home = os.environ.get("TRADETUI_HOME")
    folder = Path(home) if home else platformdirs.user_cache_path("tradetui")
    return folder / "budgets" / re.sub(r"[^\w.-]", "_", exchange, flags=re.ASCII)[:200]
