"""Alerts that leave the terminal: which, how many, and that a command or web address gets them as data."""

from __future__ import annotations

import asyncio
import io
import json
import os
import sys
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

import core.observe.recorder.notify.sender
from core.commands.hosts.stop import print_undelivered
from core.model.records import OrderState, Severity
from core.model.state.signed_changes import TradingState
from core.observe.client.alerts import Alert
from core.observe.recorder.notify.files import queue_file
from core.observe.recorder.notify.sender import Alerter, Allowance, SessionAlerter, deliver, run
from core.observe.recorder.notify.watch import STANDS_LOOKS, AlertWatch
from core.observe.recorder.notify.webhooks import DeliveryResult, chat_text
from core.session.settings import ConfigError, Settings, load_settings, read_settings, write_settings
from core.session.settings.editing import with_text, write_changes
from core.session.store import Session
from tests.support.tui.fixtures import FakeSession
from tests.support.waiting import TIMEOUT_S, block_until

HOSTILE = "no cash'; touch owned; \" $(touch owned) `touch owned`\n\x1b[31m"


def told(watch: AlertWatch, session: FakeSession, looks: int = 1, **changes: Any) -> list[str]:
    found = []
    for _ in range(looks):
        found += watch.look(replace(session.snapshot(), **changes), (), session.now_ns)
    return [alert.text for alert in found]


def test_a_halt_is_told_at_once_and_once() -> None:
    session, watch = FakeSession(cycles=5), AlertWatch()
    assert told(watch, session, 5) == []
    session.trading, session.trading_reason = TradingState.HALTED, "ann pressed K"
    (text,) = told(watch, session, 5)
    assert text.startswith("HALTED, ann pressed K")
    session.trading = TradingState.ACTIVE
    (text,) = told(watch, session)
    assert text.startswith("trading has resumed")
    session.trading = TradingState.HALTED
    assert len(told(watch, session)) == 1, "the next halt is another one"


def test_a_node_that_is_soon_back_calls_nobody() -> None:
    session, watch = FakeSession(cycles=5), AlertWatch()
    session.unreachable = {1}
    assert told(watch, session, STANDS_LOOKS - 1) == []
    session.unreachable = set()
    assert told(watch, session) == []
    session.unreachable = {1}
    (text,) = told(watch, session, STANDS_LOOKS + 5)
    assert "node 1 is unreachable" in text


def test_a_stop_is_no_alert_and_a_failure_is_one() -> None:
    session, watch = FakeSession(cycles=5), AlertWatch()
    session.unreachable, session.leader, session.gateway_connected = {0, 1, 2, 3}, None, False
    assert told(watch, session, 9, phase="stopping") == []
    assert told(watch, session, 9, phase="failed: node-2 keeps dying") == ["failed: node-2 keeps dying"]


def test_refused_orders_are_told_together_and_never_again() -> None:
    session, watch = FakeSession(seed=3, cycles=200), AlertWatch()
    orders = [replace(order, state=OrderState.REJECTED, reason=HOSTILE) for order in session.orders]
    snapshot = session.snapshot()
    assert watch.look(snapshot, orders[:5], session.now_ns) == [], "of before it was started"
    (alert,) = watch.look(snapshot, orders[:8], session.now_ns)
    assert alert.text.startswith("3 orders rejected: ")
    assert alert.text.isprintable()
    assert watch.look(snapshot, orders[:8], session.now_ns) == []


def test_so_many_leave_a_minute() -> None:
    allowance = Allowance(2)
    allowance.count(0.0)
    assert not allowance.is_full(1.0)
    allowance.count(1.0)
    assert allowance.is_full(59.0)
    assert not allowance.is_full(60.0)


def test_alerts_about_stops_pass_the_limit_and_stop_prints_the_rest(tmp_path, monkeypatch) -> None:
    session = Session(tmp_path)
    sent = []

    async def deliver(target, body, alert_format):
        sent.append(body["kind"])
        return DeliveryResult("")

    async def send() -> None:
        alerter = Alerter("true", 1, "name", pytest.fail, queue_file(session))
        alerter.tell(Alert(Severity.ERROR, kind, kind) for kind in ("away", "clock", "stop fired: A", "stops off: B"))
        await alerter.close()

    monkeypatch.setattr(core.observe.recorder.notify.sender, "deliver", deliver)
    monkeypatch.setattr(core.observe.recorder.notify.sender, "GAP_S", 0.0)
    monkeypatch.setattr(core.observe.recorder.notify.sender, "LAST_WORD_S", TIMEOUT_S)
    asyncio.run(send())
    assert sent == ["away", "stop fired: A", "stops off: B"]
    output = io.StringIO()
    print_undelivered(session, Console(file=output, width=200))
    assert output.getvalue().endswith("starts again:\n  clock\n")


@pytest.fixture
def script(tmp_path: Path) -> str:
    """A command that writes down what it is given, in a folder with a blank in its name."""
    folder = tmp_path / "my scripts"
    folder.mkdir()
    (folder / "tell.py").write_text(
        "import json, os, sys\n"
        f"given = [sys.argv[1:], json.load(sys.stdin), os.environ['ALERT_TEXT']]\n"
        f"open({str(tmp_path / 'given')!r}, 'w').write(json.dumps(given))\n",
        encoding="utf-8",
    )
    return f"{sys.executable} '{folder}/tell.py' --to ann"


def test_a_command_gets_text_from_outside_as_data(script: str, tmp_path: Path) -> None:
    assert asyncio.run(run(script, {"text": HOSTILE, "severity": "error"})) == ""
    words, body, variable = json.loads((tmp_path / "given").read_text(encoding="utf-8"))
    assert words == ["--to", "ann"]
    assert body == {"text": HOSTILE, "severity": "error"}
    assert variable == HOSTILE
    assert not list(tmp_path.rglob("owned"))


def test_a_command_that_exits_before_its_input_is_written_has_delivered(monkeypatch: pytest.MonkeyPatch) -> None:
    start = asyncio.create_subprocess_exec

    async def start_on_a_busy_machine(*words: str, **options: Any) -> asyncio.subprocess.Process:
        process = await start(*words, **options)
        await process.wait()
        await asyncio.sleep(0.01)
        return process

    monkeypatch.setattr(asyncio, "create_subprocess_exec", start_on_a_busy_machine)
    assert pytest.importorskip("uvloop").run(run("true", {"text": "x"})) == ""


def test_a_command_that_hangs_is_ended_with_what_it_started(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    started = tmp_path / "started"
    for timeout_s in (0.1, 1, 10):  # until the machine has run the shell so far
        monkeypatch.setattr(core.observe.recorder.notify.sender, "TIMEOUT_S", timeout_s)
        failure = asyncio.run(run(f"sh -c 'sleep 600 & echo $! > {started}; wait'", {"text": "x"}))
        assert f"took longer than {timeout_s} s and was stopped" in failure
        if started.exists() and started.read_text(encoding="utf-8"):
            break
    child = Path("/proc") / started.read_text(encoding="utf-8").strip()

    def has_ended() -> bool:
        try:
            return "zombie" in (child / "status").read_text(encoding="utf-8")
        except (FileNotFoundError, ProcessLookupError):
            return True

    block_until(has_ended, what="the end of the child")


@pytest.mark.parametrize(("command", "said"), [("/nowhere/tell", "cannot be run: No such file"), ("false", "code 1")])
def test_why_a_command_failed_is_told(command: str, said: str) -> None:
    assert said in asyncio.run(run(command, {"text": "x"}))


class Receiver(BaseHTTPRequestHandler):
    """Takes what is posted; `/moved` sends the client on to `/elsewhere`."""

    posted: list[tuple[str, Any]]

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.posted.append((self.path, json.loads(body)))
        self.send_response(302 if self.path == "/moved" else 500 if self.path == "/broken" else 200)
        self.send_header("Location", "/elsewhere")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def do_GET(self) -> None:
        self.posted.append((self.path, None))

    def log_message(self, format: str, *args: object) -> None:
        return


@pytest.fixture
def server() -> Iterator[tuple[str, list[tuple[str, Any]]]]:
    posted: list[tuple[str, Any]] = []
    receiver = HTTPServer(("127.0.0.1", 0), type("Own", (Receiver,), {"posted": posted}))
    thread = threading.Thread(target=receiver.serve_forever)
    thread.start()
    yield f"http://127.0.0.1:{receiver.server_port}", posted
    receiver.shutdown()
    receiver.server_close()
    thread.join()


@pytest.mark.slow
def test_a_web_address_gets_it_and_no_answer_sends_it_elsewhere(server: tuple[str, list[tuple[str, Any]]]) -> None:
    address, posted = server
    assert asyncio.run(deliver(f"{address}/hook", {"text": HOSTILE, "id": "1"})).failure == ""
    assert "302" in asyncio.run(deliver(f"{address}/moved", {"text": "x", "id": "1"})).failure
    assert "500" in asyncio.run(deliver(f"{address}/broken", {"text": "x", "id": "1"})).failure
    assert [path for path, _ in posted] == ["/hook", "/moved", "/broken"]
    assert posted[0][1] == {"text": chat_text(HOSTILE), "id": "1"}


@pytest.mark.slow
def test_the_recorder_hands_on_what_it_sees(server: tuple[str, list[tuple[str, Any]]]) -> None:
    address, posted = server
    failures: list[str] = []

    async def sitting() -> None:
        session = FakeSession(cycles=5)
        alerter = Alerter(f"{address}/hook", 6, "20251115-143000", failures.append)
        session.now_ns = time.time_ns()
        alerter.look(session.snapshot(), ())
        session.trading, session.trading_reason = TradingState.HALTED, "ann"
        for _ in range(5):
            alerter.look(session.snapshot(), ())
        await alerter.close()

    asyncio.run(sitting())
    ((_, body),) = posted
    assert body["text"].startswith("tradetui 20251115-143000: HALTED, ann")
    assert (body["severity"], body["left_out"]) == ("error", 0)
    assert failures == []


@pytest.mark.slow
def test_a_running_swarm_tells_whom_its_settings_name_now(tmp_path: Path, server) -> None:
    address, posted = server
    failures: list[str] = []
    session = Session(tmp_path)
    write_settings(load_settings(), session.settings_file)

    async def sitting() -> None:
        swarm = FakeSession(cycles=5)
        swarm.now_ns, swarm.trading = time.time_ns(), TradingState.HALTED
        alerter = SessionAlerter(session, failures.append)
        await alerter.look(swarm.snapshot(), ())
        write_changes(session.settings_file, {"on_alert": f"{address}/hook"})
        os.utime(session.settings_file, (1, 1))
        await alerter.look(swarm.snapshot(), ())
        session.settings_file.write_text("on_alert = [\n", encoding="utf-8")
        for _ in range(2):
            swarm.now_ns = time.time_ns()  # or a slow disk would raise an alert about stale snapshots
            await alerter.look(swarm.snapshot(), ())
        await alerter.close()

    asyncio.run(sitting())
    assert [(path, "HALTED" in body["text"]) for path, body in posted] == [("/hook", True)]
    assert [each.partition(":")[0] for each in failures] == ["alerts go on as before"]


def test_the_setting_is_kept_and_shown_to_no_one_else(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A web address is often a secret: monitors elsewhere, reports and exports have the other settings."""
    secret = "https://hooks.example/T0/secret"
    settings = load_settings(on_alert=secret)
    write_settings(settings, tmp_path / "session.toml")
    monkeypatch.setenv("TRADETUI_ON_ALERT", "other")
    assert read_settings(tmp_path / "session.toml").on_alert == secret
    assert secret not in str(settings.model_dump())
    assert with_text(settings, "nodes", "7").on_alert == secret


def test_what_can_call_nobody_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    assert load_settings(on_alert="./tell --to 'ann b'").on_alert == f"{tmp_path}/tell --to 'ann b'"
    assert load_settings(on_alert=" notify-send alert ").on_alert == "notify-send alert"
    assert load_settings(on_alert="sh -c 'cat >> alerts.log'").on_alert == "sh -c 'cat >> alerts.log'"
    assert Settings().on_alert == ""
    for bad in ("https:///path", "http://a b/", "tell 'ann", "cat >> alerts.log", "cat 2>x", "cat | mail ann"):
        with pytest.raises(ConfigError, match="on_alert"):
            load_settings(on_alert=bad)
    with pytest.raises(ConfigError, match="recording_mb_max above 0"):
        load_settings(on_alert="tell", recording_mb_max=0)


def test_orders_that_a_halt_denies_call_nobody_again() -> None:
    session, watch = FakeSession(seed=3, cycles=5), AlertWatch()
    assert len(told(watch, session, trading=TradingState.HALTED)) == 1
    orders = [replace(order, state=OrderState.DENIED, reason="trading is halted") for order in session.orders]
    assert watch.look(replace(session.snapshot(), trading=TradingState.HALTED), orders, session.now_ns) == []
