"""A live session with ten symbols and one-second bars, while the exchange has every kind of trouble.

The session lasts 20 minutes; `BAD_DAY_S=150` shortens it. It needs a quiet machine, because no step may be missed.
"""

from __future__ import annotations

import asyncio
import csv
import json
import math
import os
import re
import shlex
import shutil
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import aiohttp
import pytest

from core.exchanges.local.control_client import control_request
from core.market.live.live_market import LiveMarket
from core.market.live.market_file import NAME
from core.model.records import CycleRecord
from core.model.state.entries import DecisionBatch, decode
from core.orders.accounting.node_book import replay_node
from core.orders.accounting.orders.sources import order_sources
from core.orders.accounting.verify import verify
from core.session.store import Session
from core.session.store.market import live_market
from net.consensus.payload_batch import PayloadBatchError, payloads_of
from tests.support.market.drift_alerts import is_true_drift
from tests.support.processes.exchange import exchange_process
from tests.support.processes.swarm import running_swarm
from tests.support.waiting import until

LENGTH_S = max(150, int(os.environ.get("BAD_DAY_S", "1200")))
HEALTHY = ("AAAUSDT", "BBBUSDT", "小猫USDT")
HALTED, DELISTED, LATE, TICK, LOT, MINIMUM, DUST = (f"{letter * 3}USDT" for letter in "HGLTQMD")
SYMBOLS = tuple(sorted((*HEALTHY, HALTED, DELISTED, LATE, TICK, LOT, MINIMUM, DUST)))
ALWAYS_PRICED = (*HEALTHY, TICK, LOT, MINIMUM, DUST)
OUTAGE = "refuse-streams 6s"
OUTAGE_STEPS = 25
"""Steps that the outage may cost: its own, the back-off, and fetching the lagging bars."""
NOTICE_STEPS = 20
"""Steps until the swarm has noticed a change of a symbol's status."""

DAY = (
    (0.04, f"halt {HALTED}"),
    (0.08, f"tick {TICK} 0.05"),
    (0.12, f"lot {LOT} 7"),
    (0.16, f"min-value {MINIMUM} 50"),
    (0.20, f"late {LATE} 3s"),
    (0.26, f"remove {DELISTED}"),
    (0.32, f"resume {HALTED}"),
    (0.36, f"late {LATE} 0"),
    (0.46, "lag 3s"),
    (0.48, OUTAGE),
    (0.62, "lag 0"),
    (0.64, "clock-behind 1500ms 10s"),
    (0.76, "clock-behind 0 10s"),
    (0.84, "throttle 8s"),
    (0.92, "shutdown 5s"),
)
"""Each fault, with the share of the session that passes before it."""


@dataclass(frozen=True)
class Situation:
    subject: str
    """Matches every alert about the situation."""
    cause: str
    """Matches the first alert."""
    alerts: tuple[int, ...] = (1,)
    """The acceptable numbers of alerts."""


SITUATIONS = (
    Situation("no prices|price stream", "503|closed the stream", (1, 2)),  # first, because it names every symbol
    Situation("orders? (was|were) refused", "", (0,)),
    Situation(HALTED, "halted", (1, 2)),
    Situation(DELISTED, "delisted"),
    Situation(LATE, "late", (1, 2)),
    Situation(TICK, "tick size"),
    Situation(LOT, "lot size"),
    Situation(MINIMUM, "minimum"),
    Situation(DUST, "dust|too small"),
    Situation("clock", "ahead of the exchange's", (1, 2)),
    Situation("429", "429", (0, 1, 2)),  # the throttle is noticed only if a request meets it
)

STRATEGY = f"""\
from tradetui import Strategy, Targets


class Flip(Strategy):
    def signals(self, market):
        held = float(market.step // 2 % 2)
        return Targets({{name: held for name in market.symbols if name != {DUST!r}}}, sizes=0.01)
"""


@dataclass
class Day:
    """What happened, as the session and the exchange each recorded it."""

    session: Session
    market: LiveMarket
    steps: dict[str, int]
    """The step at which each fault was injected; also `start` and `end`."""
    alerts: list[str]
    counters: dict[str, Any]
    cycles: list[CycleRecord]
    klines: dict[tuple[str, int], list[float]] = field(default_factory=dict)
    """The exchange's bars, by symbol and end in nanoseconds."""


def write_prices(path: Path) -> None:
    """Every close differs from the one before, so that an invented bar shows."""
    with path.open("w", encoding="utf-8") as file:
        file.write("ts_ns,instrument,close\n")
        for row in range(LENGTH_S + 1_500):
            for at, symbol in enumerate(SYMBOLS):
                price = 2.0 if symbol == DUST else round(100 + 10 * at + 0.5 * math.sin(row / 90 + at), 1)
                file.write(f"{(1_600_000_000 + row) * 10**9},{symbol},{price + 0.01 * (row % 2):.2f}\n")


@asynccontextmanager
async def proxy_to(port: int, targets: list[str]) -> AsyncIterator[str]:
    """Run an HTTP proxy that notes each target and connects to `port` of this machine, whatever the target."""

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError):
            while data := await reader.read(65_536):
                writer.write(data)

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(OSError, asyncio.IncompleteReadError):
            head = await reader.readuntil(b"\r\n\r\n")
            method, target, _ = head.decode("latin-1").split(" ", 2)
            targets.append(target if method == "CONNECT" else urlsplit(target).netloc)
            back, onward = await asyncio.open_connection("127.0.0.1", port)
            if method == "CONNECT":
                writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
            else:
                onward.write(head)
            await asyncio.gather(copy(reader, onward), copy(back, writer))

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"


async def trade_through_the_day(folder: Path, patch: pytest.MonkeyPatch) -> Day:
    write_prices(folder / "prices.csv")
    (folder / "flip.py").write_text(STRATEGY, encoding="utf-8")
    (alerts := folder / "alerts.jsonl").touch()
    arguments = ("--data", str(folder / "prices.csv"), "--bar", "1s", "--from", "1100")
    async with exchange_process(folder / "exchange", *arguments) as exchange:
        address, port = urlsplit(exchange.address).netloc, int(exchange.address.rpartition(":")[2])
        steps: dict[str, int] = {}
        proxied: list[str] = []

        async def control(fault: str | None = None) -> dict[str, Any]:
            return await asyncio.to_thread(control_request, port, [exchange.keys_file], fault)

        async with proxy_to(port, proxied) as proxy:
            patch.setenv("http_proxy", proxy)
            patch.setenv("no_proxy", "")
            async with running_swarm(
                folder,
                market=f"binance:{','.join(SYMBOLS)}",
                market_address=f"http://{address}",
                toggles="optimised",
                strategy=str(folder / "flip.py"),
                starting_holdings=f"{DUST}=1@2",
                venue_rules_interval_s=5 if LENGTH_S < 600 else 60,
                on_alert=shlex.join(["sh", "-c", 'cat >> "$0"', str(alerts)]),
                alert_rate_max_minute=60,
                checkpoint_interval_entries=0,  # the log must keep every step
            ) as swarm:
                await until(lambda: swarm.snapshot().orders_filled_total > 0, 60, "an order is filled")
                market, began_s = live_market(swarm.session), time.monotonic()
                for share, fault in ((0.0, "start"), *DAY, (1.0, "end")):
                    await asyncio.sleep(began_s + share * LENGTH_S - time.monotonic())
                    status = await control(None if fault in ("start", "end") else fault)
                    steps[fault] = market.step_at(status["serverTime"])
                texts = [json.loads(line)["text"] for line in alerts.read_text(encoding="utf-8").splitlines() if line]
                waited_ms = max(cycle.run_queue_ms or 0.0 for cycle in swarm.client.cycles)
                print(f"the leader waited up to {waited_ms:.0f} ms per cycle for a processor")
                cycles = list(swarm.client.cycles)
                await swarm.rest()
        day = Day(swarm.session, market, steps, texts, await control(), cycles)
        await control(f"resume {DELISTED}")  # its history can be requested again
        await fetch_klines(day, address)
        assert set(proxied) == {address}, "only the exchange is reached through the proxy"
        return day


async def fetch_klines(day: Day, address: str) -> None:
    async with aiohttp.ClientSession() as client:
        for symbol in SYMBOLS:
            for first in range(-1_000, day.steps["end"] + 120, 1_000):
                query = {"symbol": symbol, "interval": "1s", "startTime": day.market.opening_ms(first), "limit": 1_000}
                async with client.get(f"http://{address}/api/v3/klines", params=query) as response:
                    for row in await response.json():
                        day.klines[symbol, (row[6] + 1) * 1_000_000] = [float(value) for value in row[1:6]]


def priced_steps(session: Session, copy: Path) -> dict[int, set[str]]:
    """Return, for each decided step, the symbols that had an agreed bar at that step."""
    shutil.copy(session.directory / "node-0" / "log", copy)
    found: dict[int, set[str]] = {}
    for _, entry in replay_node(session, 0, copy).entries.values():
        with suppress(PayloadBatchError, ValueError):
            for batch in map(decode, payloads_of(entry)):
                if isinstance(batch, DecisionBatch) and batch.bars is not None:
                    priced = batch.bars[(batch.bars["step"] == batch.step) & (batch.bars["volume"] >= 0)]
                    found.setdefault(batch.step, set()).update(SYMBOLS[at] for at in priced["instrument"])
    return found


def step_findings(day: Day, priced: dict[int, set[str]]) -> list[str]:
    outage = range(day.steps[OUTAGE] - 1, day.steps[OUTAGE] + OUTAGE_STEPS)
    due = [step for step in range(day.steps["start"], day.steps["end"] - 1) if step not in outage]
    found = [f"steps {missed} were missed"] if (missed := [step for step in due if step not in priced]) else []
    left_out = {symbol: [step for step in due if symbol not in priced.get(step, SYMBOLS)] for symbol in ALWAYS_PRICED}
    return found + [f"{symbol} was left out of steps {steps}" for symbol, steps in left_out.items() if steps]


def order_findings(day: Day) -> list[str]:
    with order_sources(day.session) as sources:  # The gateway has archived the older orders.
        (journal,) = sources.journals
        newest_rows = {row[0]: row for row in journal.reader.orders()}
    orders = [(instrument, step, state) for _, instrument, _, _, _, _, step, _, _, _, state, *_ in newest_rows.values()]

    def fills(symbol: str, first: int, stop: int) -> list[int]:
        filled = (step for at, step, state in orders if SYMBOLS[at] == symbol and state == "filled")
        return [step for step in filled if first <= step < stop]

    steps = day.steps
    halt, resumed, end = steps[f"halt {HALTED}"], steps[f"resume {HALTED}"], steps["end"]
    found = [f"{symbol} had no fill during the halt" for symbol in HEALTHY if not fills(symbol, halt, resumed)]
    traded = (symbol for symbol in SYMBOLS if symbol not in (DELISTED, DUST))
    found += [f"{symbol} had no fill at the end" for symbol in traded if not fills(symbol, steps["shutdown 5s"], end)]
    stopped = (
        (HALTED, halt + NOTICE_STEPS, resumed - 1),
        (DELISTED, steps[f"remove {DELISTED}"] + 1, end),
        (DUST, 0, end),
    )
    return found + [f"{each[0]} was filled at steps {fills(*each)}" for each in stopped if fills(*each)]


def alert_findings(day: Day) -> list[str]:
    found, others = [], [text for text in day.alerts if not is_true_drift(text, day.cycles)]
    for situation in SITUATIONS:
        about = [text for text in others if re.search(situation.subject, text)]
        others = [text for text in others if text not in about]
        if len(about) not in situation.alerts or (about and not re.search(situation.cause, about[0])):
            found.append(f"alerts about {situation.subject}: {about}")
    return found + [f"unexpected alert: {text}" for text in others]


def bar_findings(day: Day) -> list[str]:
    with (day.session.directory / NAME).open(encoding="utf-8") as file:
        rows = list(csv.reader(file))[1:]
    wrong: dict[str, list[int]] = {}
    for end_ns, symbol, *values in rows:
        step, theirs = day.market.step_at(int(end_ns) // 1_000_000) - 1, day.klines.get((symbol, int(end_ns)))
        if values[0] and [float(value) for value in values] != theirs:
            wrong.setdefault(f"invented bars of {symbol}", []).append(step)
        elif not values[0] and symbol in ALWAYS_PRICED and step < day.steps["end"]:
            wrong.setdefault(f"unknown bars of {symbol}", []).append(step)
    found = [f"{NAME} has {what} at steps {steps}" for what, steps in wrong.items()]
    is_whole = int(rows[-1][0]) >= day.market.closing_ms(day.steps["end"] - 5) * 1_000_000
    return found if is_whole else [*found, f"{NAME} ends early"]


@pytest.mark.prove
@pytest.mark.swarm
@pytest.mark.timeout(LENGTH_S + 600)
def test_each_trouble_stays_its_own_and_is_reported_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    day = asyncio.run(trade_through_the_day(tmp_path, monkeypatch))
    priced = priced_steps(day.session, tmp_path / "log-0")
    print(f"{len(priced)} steps decided", day.steps, *day.alerts, day.counters, sep="\n")
    findings = [*step_findings(day, priced), *order_findings(day), *alert_findings(day), *bar_findings(day)]
    findings += [f"over the limit: {row}" for row in day.counters["rateLimits"] if row["peak"] > row["limit"]]
    findings += ["the address was banned"] * day.counters["bans"]
    verdict = verify(day.session)
    assert not findings, "\n".join(findings)
    assert verdict.is_clean, verdict.findings
