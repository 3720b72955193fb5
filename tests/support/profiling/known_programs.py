"""Unmodified trading frameworks in separate environments, with the examples of docs/guides/profile.md and planted bots.

A variable such as `TRADETUI_TEST_FREQTRADE` names an existing environment, which saves installing it.
"""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

from tests.support.hosts import sandbox
from tests.support.installing import uv
from tests.support.paths import REPOSITORY
from tests.support.processes.exchange import exchange_process

EXAMPLES = REPOSITORY / "docs/examples/profile"
PLANTED = Path(__file__).with_name("planted")
PACKAGES = {
    "freqtrade": ("freqtrade==2026.9", "ccxt==4.5.98", "pandas==3.1.2", "numpy==2.4.6"),
    "backtrader": ("backtrader==1.9.78.123", "pandas==3.1.2", "numpy==2.4.6"),
    "backtesting": ("backtesting==0.6.6",),
    "nautilus": ("nautilus_trader==1.221.0",),
    "jesse": ("jesse==3.5.3",),
    "zipline": ("zipline-reloaded==3.2.1",),
    "lumibot": ("lumibot==4.6.30",),
    "vnpy": ("vnpy==4.5.0", "vnpy_ctastrategy==1.4.1", "vnpy_sqlite==1.1.3"),
    "ccxt": ("ccxt==4.5.98",),
}
PYTHONS = {"jesse": ">=3.11,<3.13"}
"""Programs that need another Python from PATH. Jesse pins numpy 1.26, which has no wheels for later versions."""
SYMBOLS = ("AAPL", "AMD", "BAC", "CVX", "GE", "HD", "JNJ", "KO", "MSFT", "XOM")
FREQTRADE = ("freqtrade", "trade", "-c", "config.json")
FREQTRADE_TRY = "channel:channel_position=faster:channel_position"


def environment_of(program: str, folder: Path) -> Path:
    """Return the `bin` folder of an environment with `program`, which is installed into `folder` if necessary."""
    if existing := os.environ.get(f"TRADETUI_TEST_{program.upper()}"):
        return Path(existing).resolve() / "bin"
    environment = folder / f"{program}-venv"
    uv("venv", "--python", PYTHONS.get(program, sys.executable), environment)
    python = environment / "bin/python"
    uv("pip", "install", "--python", python, *PACKAGES[program])
    return python.parent


def work_in(folder: Path, programs: Path) -> None:
    """Copy the examples to `folder`, and make it this process's working folder, with `programs` first on PATH."""
    shutil.copytree(EXAMPLES, folder, dirs_exist_ok=True)
    os.chdir(folder)
    os.environ.pop("PYTHONPATH", None)  # `make prove-peers` has a pandas there, which would shadow the program's own.
    os.environ.update(PATH=f"{programs}{os.pathsep}{os.environ['PATH']}", TRADETUI_HOME=str(folder / "home"))


def freqtrade_configuration(address: str) -> dict[str, object]:
    """Return a configuration for a dry run against the exchange at `address`, such as 127.0.0.1:9000."""
    rest = f"http://{address}/api/v3"
    pricing = {"price_side": "other", "use_order_book": True, "order_book_top": 1}
    return {
        "dry_run": True,
        "dry_run_wallet": 100_000,
        "strategy": "Channel",
        "strategy_path": ".",
        "stake_currency": "USD",
        "stake_amount": 5_000,
        "max_open_trades": 5,
        "initial_state": "running",
        "entry_pricing": pricing,
        "exit_pricing": pricing,
        "pairlists": [{"method": "StaticPairList"}],
        "exchange": {
            "name": "binance",
            "enable_ws": False,
            "pair_whitelist": [f"{symbol}/USD" for symbol in SYMBOLS],
            "ccxt_config": {
                "urls": {"api": dict.fromkeys(("public", "private", "v1", "sapi", "fapiPublic", "dapiPublic"), rest)},
                "options": {"defaultType": "spot", "fetchMarkets": {"types": ["spot"]}, "fetchMargins": False},
                "enableRateLimit": False,
                "has": {"fetchCurrencies": False},
            },
        },
    }


@asynccontextmanager
async def freqtrade_market(folder: Path, programs: Path) -> AsyncIterator[None]:
    """Run an exchange, and prepare `folder` so that `FREQTRADE` trades on it. Call it through `in_sandbox`."""
    _start_loopback()
    work_in(folder, programs)
    (folder / "user_data").mkdir(exist_ok=True)
    async with exchange_process(
        folder / "exchange", "--data", "us-stocks", "--bar", "1m", "--from", "1200"
    ) as exchange:
        configuration = freqtrade_configuration(exchange.address.removeprefix("ws://"))
        (folder / "config.json").write_text(json.dumps(configuration, indent=2), encoding="utf-8")
        yield


@asynccontextmanager
async def planted_bot(program: str, folder: Path, programs: Path) -> AsyncIterator[tuple[str, ...]]:
    """Prepare `folder` and any exchange for a bot of `PLANTED`, and yield its command. Call it through `in_sandbox`."""
    _start_loopback()
    shutil.copytree(PLANTED, folder, dirs_exist_ok=True)
    work_in(folder, programs)
    os.environ["HOME"] = str(folder)  # zipline, lumibot and vnpy keep files there.
    os.environ.pop("PYTEST_CURRENT_TEST", None)  # Some frameworks would take it for their own tests.
    if program == "freqtrade":
        async with freqtrade_market(folder, programs):
            yield (*FREQTRADE, "--strategy", "Planted")
    elif program == "ccxt":
        async with exchange_process(folder / "exchange", "--data", "us-stocks", "--bar", "1s") as exchange:
            yield "python", "ccxt_bot.py", exchange.address.removeprefix("ws://")
    else:
        yield "python", f"{program}_bot.py"


def _start_loopback() -> None:
    assert sandbox.is_inside, "frameworks know the addresses of real exchanges, so they run only in a sandbox"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    assert [name for _, name in socket.if_nameindex() if _is_up(name)] == ["lo"]


def _is_up(interface: str) -> bool:
    return bool(subprocess.run(["ip", "link", "show", "dev", interface, "up"], capture_output=True, check=True).stdout)
