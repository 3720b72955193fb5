"""What the recording scripts share: a check of the installation, strategies, a program to profile and an exchange."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import metadata, util
from pathlib import Path

TRADETUI = str(Path(sys.executable).with_name("tradetui"))
STRATEGY = """import numpy as np

from tradetui import Market, Strategy, parameter


class Trend(Strategy):
    steps = parameter(3, low=2, high=50)

    def signals(self, market: Market) -> np.ndarray:
        return np.where(market.closes[:, -1] >= market.closes[:, -self.steps], 1.0, -1.0)
"""
FITTED_STRATEGY = """import numpy as np

from tradetui import Market, Strategy, Targets


class Calm(Strategy):
    history = 2
    fit_history = 30
    refit_every = 8

    def start(self, market: Market) -> None:
        volatility = np.diff(np.log(market.closes)).std(axis=1)
        self.sizes = 0.1 * volatility.min() / volatility

    def signals(self, market: Market) -> Targets:
        return Targets(np.ones(len(market.symbols)), sizes=self.sizes, stop_loss=0.15, within_bar=True)
"""
PROGRAM = """from tradetui.probe import cycle, span, switch


def slow(n):
    return sum(range(n))


def fast(n):
    return n * (n - 1) // 2


if __name__ == "__main__":
    short = switch("short")
    for _ in range(40):
        with cycle(), span("signals"):
            slow(10 if short else 200_000)
"""
PROFILE_FLAGS = "--span bot:slow --try bot:slow=bot:fast --try-calls 5"


def require_installed(release: str) -> None:
    """Exit unless this interpreter runs an installed wheel of `release`, with no checkout in front of it."""
    if not (version := metadata.version("tradetui")).startswith(f"{release}."):
        sys.exit(f"this environment has tradetui {version}; use the Python of an installation of release {release}")
    for package in ("core", "net", "tui", "kernels"):
        if not Path(origin := util.find_spec(package).origin).is_relative_to(sys.prefix):
            sys.exit(f"{origin} hides the installed release; unset PYTHONPATH and run in an empty folder")


def write_sources(folder: Path) -> None:
    (folder / "trend.py").write_text(STRATEGY, encoding="utf-8")
    (folder / "calm.py").write_text(FITTED_STRATEGY, encoding="utf-8")
    (folder / "bot.py").write_text(PROGRAM, encoding="utf-8")


@contextmanager
def local_exchange(environment: dict[str, str] | None = None) -> Iterator[int]:
    """Run `tradetui exchange` with one-second bars on loopback, and yield its port."""
    command = [TRADETUI, "exchange", "--port", "0", "--bar", "1s"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8", env=environment) as exchange:
        try:
            yield next(int(found[1]) for line in exchange.stdout if (found := re.search(r"//127\.0\.0\.1:(\d+)", line)))
        finally:
            exchange.terminate()


def live_flags(port: int) -> str:
    """Return the flags with which a swarm trades on the prices of the local exchange."""
    return f"--market binance:AAPL,KO --market-address http://127.0.0.1:{port}"
