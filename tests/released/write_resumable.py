"""Write sessions that can be resumed, with the command `tradetui` of an installed release.

Each archive holds the folders `session` and `home`, and for a live session also the exchange's state, its prices and
the strategy. See README.md for how to run this script.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from datetime import date, timedelta
from functools import partial
from pathlib import Path

from .workloads import TRADETUI, require_installed

FOLDER = Path(__file__).resolve().with_name("resumable")
ORIGIN = "origin.txt"
"""Names the temporary folder in which the archive was written, because some of its files contain that path."""
EXCHANGE_ARGUMENTS = ("--bar", "1s", "--from", "1100", "--balance", "USDT=100000", "--balance", "AAA=500")
STRATEGY = """from tradetui import Strategy, Targets


class Hold(Strategy):
    def signals(self, market):
        return Targets([1.0] * len(market), sizes=0.1, rebalance=False{options})
"""
CHAIN_STRATEGY = """from tradetui import Strategy, Targets


class Both(Strategy):
    def signals(self, market):
        return Targets([1.0, market.closes[1, -1] // 0.2 % 2], sizes=0.1, rebalance=False)
"""
STEPS = 26
"""A report needs 20 cycles after the warm-up."""
TIMEOUT_S = 300
SESSION = Path("session")


def _journal_number(query: str, session: Path = SESSION) -> int:
    """Return the result of a query on the gateway's journal; 0 if the journal cannot be read yet."""
    address = f"file:{session}/gateway/orders.sqlite?mode=ro"
    with suppress(sqlite3.OperationalError), closing(sqlite3.connect(address, uri=True)) as journal:
        return journal.execute(query).fetchone()[0] or 0
    return 0


def _last_step() -> int:
    return _journal_number("SELECT max(step) FROM orders")


def _orders(state: str, session: Path = SESSION) -> int:
    return _journal_number(f"SELECT count(*) FROM orders WHERE state = '{state}'", session)


def _wait_until(condition: Callable[[], object]) -> None:
    deadline_s = time.monotonic() + TIMEOUT_S
    while not condition():
        assert time.monotonic() < deadline_s, f"the swarm in {Path.cwd()} did not get there"
        time.sleep(0.01)


def _trade() -> None:
    """Wait for the recorder, which starts last, and then for `STEPS` more steps."""
    _wait_until((SESSION / "recording.duckdb").exists)
    goal = _last_step() + STEPS
    _wait_until(lambda: _last_step() >= goal)


@contextmanager
def _swarm(session: Path = SESSION, **settings: object) -> Iterator[None]:
    """Run a swarm without a limit on its cycles during the block, and then stop it as Ctrl-C does."""
    variables = {f"TRADETUI_{name.upper()}": str(value) for name, value in settings.items()}
    command = [TRADETUI, "run", "--cycles", "1000000", "--session", session]
    with subprocess.Popen(command, env=os.environ | {"TRADETUI_PATTERN_COUNT": "50"} | variables) as run:
        try:
            yield
        finally:
            run.send_signal(signal.SIGINT)


def _signal(number: int, *names: str) -> None:
    """Send a signal to the named processes of the swarm or, by default, to all of them and the supervisor."""
    status = json.loads((SESSION / "swarm.json").read_text(encoding="utf-8"))
    pids = {"supervisor": status["supervisor_pid"]} | {each["name"]: each["pid"] for each in status["processes"]}
    for name in names or pids:
        os.kill(pids[name], number)


def _crash() -> None:
    _signal(signal.SIGSTOP)  # No process may notice the death of another.
    _signal(signal.SIGKILL)


def _recorded(**settings: object) -> None:
    with _swarm(pace="4/s", **settings):
        _trade()


def _crashed_with_orders_in_flight() -> None:
    with _swarm(pace="4/s", toggles="optimised", venue_latency_ms=100):
        _trade()
        while True:
            _wait_until(lambda: _orders("submitted") > 1)
            time.sleep(0.03)  # The venue fills the orders meanwhile, but its responses are delayed.
            _signal(signal.SIGSTOP)
            if _orders("submitted") > 1:
                break
            _signal(signal.SIGCONT)
        _crash()


def _crashed_on_the_fast_path() -> None:
    """Freeze two of the four nodes, so that what the others write next cannot be committed."""
    with _swarm(pace="4/s", toggles="b,s,m=bft", fast_path=True):
        _trade()
        _signal(signal.SIGSTOP, "node-2", "node-3")
        time.sleep(1)
        _crash()


def _write_prices(rise: float) -> None:
    """Write prices that stay near 100 until the exchange's first bar, and then grow by `rise` per bar."""
    rows = ["date,AAAUSDT,BBBUSDT"]
    for day in range(2_500):
        close = f"{100 + day % 3 / 100 + rise * max(0, day - 1_100):.2f}"
        rows.append(f"{date(2015, 1, 1) + timedelta(day)},{close},{close}")
    Path("prices.csv").write_text("\n".join(rows) + "\n", encoding="utf-8")


@contextmanager
def _exchange(rise: float = 0.0) -> Iterator[str]:
    """Run the local exchange and yield its address. Then keep its state, which it would delete, in `exchange`."""
    _write_prices(rise)
    command = [TRADETUI, "exchange", "--port", "0", "--data", "prices.csv", *EXCHANGE_ARGUMENTS]
    environment = os.environ | {"TMPDIR": str(Path.cwd()), "PYTHONUNBUFFERED": "1"}
    with subprocess.Popen(command, stdout=subprocess.PIPE, encoding="utf-8", env=environment) as exchange:
        try:
            yield next(found[0] for line in exchange.stdout if (found := re.search(r"127\.0\.0\.1:\d+", line)))
        finally:
            exchange.kill()
    (state,) = Path().glob("tradetui-exchange-*")
    state.rename("exchange")


def _live(symbols: str, *, has_stop: bool = False, crashes: bool = False, has_keys_file: bool = True) -> None:
    """Buy each symbol once, beside the 500 AAA that the owner keeps."""
    options = ", stop_loss=0.15, within_bar=True" if has_stop else ""
    Path("hold.py").write_text(STRATEGY.format(options=options), encoding="utf-8")
    with _exchange() as address:
        keys_file = Path("home", "exchange-key.json")
        keys = json.loads(keys_file.read_text(encoding="utf-8"))
        in_environment = {"venue_api_key": keys["api_key"], "venue_api_secret": keys["secret"]}
        with _swarm(
            market=f"binance:{symbols}",
            market_address=f"http://{address}",
            venue_address=f"ws://{address}",
            step="1s",
            strategy="hold.py",
            toggles="optimised",
            existing_holdings="keep",
            **({"venue_keys": keys_file} if has_keys_file else in_environment),
        ):
            _wait_until(lambda: _orders("filled") == len(symbols.split(",")))
            time.sleep(STEPS)
            if crashes:
                _crash()


def _chain() -> None:
    """Run two sessions at rising prices. Both trade BBB, and the second takes over the AAA of the first."""
    Path("both.py").write_text(CHAIN_STRATEGY, encoding="utf-8")
    with _exchange(rise=0.02) as address:
        for session in (Path("first"), SESSION):
            with _swarm(
                session,
                market="binance:AAAUSDT,BBBUSDT",
                market_address=f"http://{address}",
                venue_address=f"ws://{address}",
                venue_keys=Path("home", "exchange-key.json"),
                step="1s",
                strategy="both.py",
                toggles="optimised",
                existing_holdings="keep",
            ):
                _wait_until((session / "recording.duckdb").exists)
                _wait_until(lambda session=session: _orders("filled", session) >= 4)


SESSIONS: dict[str, Callable[[], None]] = {
    "0.1-recorded": partial(_recorded, toggles="optimised"),
    "0.2-recorded": partial(_recorded, toggles="b,s"),
    "0.2-crashed": _crashed_with_orders_in_flight,
    "0.3-recorded": partial(_recorded, toggles="optimised", gateways=2),
    "0.4-recorded": partial(_recorded, toggles="optimised", checkpoint_interval_entries=16),
    "0.4-live": partial(_live, "AAAUSDT", crashes=True, has_keys_file=False),
    "0.5-recorded": partial(_recorded, toggles="optimised,m=bft"),
    "0.5-live": partial(_live, "AAAUSDT,BBBUSDT"),
    "0.6-recorded": partial(_recorded, toggles="optimised"),
    "0.7-recorded": partial(_recorded, toggles="optimised", checkpoint_interval_entries=16),
    "0.7-crashed": _crashed_with_orders_in_flight,
    "0.7-fast-path": _crashed_on_the_fast_path,
    "0.7-chain": _chain,
    "0.7-stop": partial(_live, "AAAUSDT", has_stop=True),
    "1.0-recorded": partial(_recorded, toggles="optimised,m=bft", checkpoint_interval_entries=16),
    "1.0-stop": partial(_live, "AAAUSDT", has_stop=True),
    "1.1-recorded": partial(_recorded, toggles="optimised,m=bft", checkpoint_interval_entries=16),
    "1.1-stop": partial(_live, "AAAUSDT", has_stop=True),
}


def _packed(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    """Leave out the processes' output, TLS tickets and compiled code."""
    if member.name in ("./session/log", "./first/log") or member.name.endswith(("/tickets", "/__pycache__")):
        return None
    return member.replace(uid=0, gid=0, uname="", gname="", deep=False)


def write(name: str) -> None:
    folder = Path(tempfile.mkdtemp(prefix="tradetui-")).resolve()
    os.chdir(folder)
    os.environ["TRADETUI_HOME"] = str(folder / "home")
    Path(ORIGIN).write_text(str(folder), encoding="utf-8")
    SESSIONS[name]()
    with tarfile.open(FOLDER / f"{name}.tar.xz", "w:xz") as archive:
        archive.add(folder, ".", filter=_packed)
    shutil.rmtree(folder)


if __name__ == "__main__":
    subprocess.run([TRADETUI, "doctor", "--warm"], check=False)  # A report leaves out cycles without compiled kernels.
    for name in sys.argv[1:]:
        require_installed(name.partition("-")[0])
        write(name)
