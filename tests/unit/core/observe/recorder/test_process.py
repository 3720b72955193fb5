"""Alerts arrive at least once: from two recorders, through outages of the webhook, and with damaged files."""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections import deque
from contextlib import closing
from dataclasses import replace

import pytest

import core.observe.recorder.process as recorder
from core.model.records import Severity
from core.observe.client.alerts import Alert
from core.observe.recorder.notify import heartbeat, sender
from core.observe.recorder.notify.files import ForgivingSession, queue_file
from core.observe.recorder.notify.last_word import report_failure
from core.observe.recorder.notify.ledger import AlertLedger
from core.observe.recorder.notify.peers import ALIVE_LOOKS, FIRST_NOTE_LOOKS, RecorderPeers
from core.observe.recorder.notify.sender import SessionAlerter
from core.observe.recorder.notify.webhooks import DeliveryResult
from core.observe.recorder.process import RecordingWriter, _Watching
from core.observe.recorder.recording import SessionRecording
from core.session.hosts.service import NoteBoard
from core.session.left_stops import Holdings, HoldingsFile
from core.session.settings import load_settings, write_settings
from core.session.settings.editing import write_changes
from core.session.store import Session, SessionError
from net.identity import Identity, Roster, RosterEntry
from tests.support.processes.webhook import Response, webhook
from tests.support.tui.fixtures import FakeSession
from tests.support.waiting import TIMEOUT_S, until

HEALTHY = FakeSession(seed=3, cycles=5).snapshot()
IDENTITIES = [Identity.generate(300 + k) for k in range(3)]
NAMES = ("recorder-0", "recorder-1", "observer-0")
ROSTER = Roster(
    RosterEntry(each.id, name, "observer", each.public_key) for each, name in zip(IDENTITIES, NAMES, strict=True)
)


def session_in(folder, **settings):
    folder.mkdir(exist_ok=True)
    write_settings(load_settings(**settings), folder / "session.toml")
    return Session(folder)


def now(**changes):
    return replace(HEALTHY, taken_ns=time.time_ns(), **changes)


class Host:
    """A recorder whose link to the nodes and to the webhook can be cut. It stands in for its own client."""

    is_remote, roster = True, ROSTER

    def __init__(self, swarm, number):
        self.identity, self.board = IDENTITIES[number], swarm.board
        self.is_cut = self.is_offline = False
        self.session = session_in(swarm.folder / str(number), on_alert=f"tell {number}", alert_rate_max_minute=60)
        self.alerts = SessionAlerter(self.session, lambda sentence: None)
        self.watching = _Watching(self, self.alerts)

    async def ask(self, node, kind, values, timeout_s):
        if self.is_cut or node:
            raise SessionError("cut")
        return self.board.exchange(self.identity.id, values["note"])


class Swarm:
    def __init__(self, folder, monkeypatch):
        self.folder, self.board, self.received, self.cycles = folder, NoteBoard(), [], 5
        self.hosts = {}
        monkeypatch.setattr(sender, "deliver", self.deliver)
        monkeypatch.setattr(sender, "GAP_S", 0.0)
        monkeypatch.setattr(sender, "LAST_WORD_S", 0.0)

    async def deliver(self, target, body, alert_format):
        await asyncio.sleep(0)
        if self.hosts[number := int(target[-1])].is_offline:
            return DeliveryResult("no route")
        self.received.append(body | {"by": number})
        return DeliveryResult()

    def start(self, *numbers):
        self.hosts |= {number: Host(self, number) for number in numbers}

    async def lose(self, *numbers):
        for number in numbers:
            await self.hosts[number].alerts.close()
            del self.hosts[number]

    async def run(self, looks, **changes):
        for _ in range(looks):
            self.cycles += 1
            for host in self.hosts.values():
                await host.watching.look(now(cycles_total=self.cycles, **changes), (), ())
            for _ in range(12):
                await asyncio.sleep(0)

    def halts(self):
        return [(each["by"], each["id"]) for each in self.received if each["kind"] == "halted"]


@pytest.fixture
def with_two(tmp_path, monkeypatch):
    def run(story):
        async def main():
            swarm = Swarm(tmp_path, monkeypatch)
            swarm.start(0, 1)
            await swarm.run(6)
            await story(swarm)
            await swarm.lose(*list(swarm.hosts))

        asyncio.run(main())

    return run


def test_two_recorders_send_each_alert_once(with_two):
    async def story(swarm):
        for _ in range(3):
            await swarm.run(4, trading="halted")
            await swarm.run(1)
        assert [each["kind"] for each in swarm.received] == 3 * ["halted", "resumed"]
        assert len({each["id"] for each in swarm.received}) == 6

    with_two(story)


@pytest.mark.parametrize("lost", [0, 1])
def test_the_other_recorder_reports_a_lost_one_and_what_happened_meanwhile(with_two, lost):
    async def story(swarm):
        await swarm.lose(lost)
        await swarm.run(ALIVE_LOOKS + 6, trading="halted")
        assert [each["text"].split(": ")[1][:25] for each in swarm.received][1:] == [f"recorder-{lost} is unreachable"]
        swarm.start(lost)
        await swarm.run(12, trading="halted")
        assert [by for by, _ in swarm.halts()] == [1 - lost]

    with_two(story)


def test_duplicates_of_a_partition_share_their_id(with_two):
    async def story(swarm):
        swarm.hosts[1].is_cut = True
        await swarm.run(ALIVE_LOOKS + 3, trading="halted")
        (_, first), (_, second) = swarm.halts()
        assert first == second
        swarm.hosts[1].is_cut = False
        await swarm.run(4)
        await swarm.run(4, trading="halted")
        assert [id_ == first for _, id_ in swarm.halts()] == [True, True, False]

    with_two(story)


def test_a_recorder_that_cannot_reach_the_webhook_lets_the_other_send(with_two):
    async def story(swarm):
        swarm.hosts[0].is_offline = True
        await swarm.run(8, trading="halted")
        swarm.hosts[0].is_offline = False
        await swarm.run(8, trading="halted")
        assert [by for by, _ in swarm.halts()] == [1]

    with_two(story)


def test_an_alert_that_only_a_lost_recorder_saw_is_still_sent(with_two):
    async def story(swarm):
        swarm.hosts[0].is_offline = True
        swarm.hosts[0].alerts.alerter.tell([Alert(Severity.ERROR, "HALTED", "halted")])
        await swarm.run(1)
        await swarm.lose(0)
        await swarm.run(ALIVE_LOOKS + 2)
        assert [by for by, _ in swarm.halts()] == [1]

    with_two(story)


def test_forged_repeated_and_malformed_notes_silence_nobody():
    ledger, own = AlertLedger(0), RecorderPeers(IDENTITIES[1], lambda: ROSTER)
    forger = RecorderPeers(Identity(IDENTITIES[0].id, IDENTITIES[2].signing_key), lambda: ROSTER)
    observer, dead = (RecorderPeers(IDENTITIES[k], lambda: ROSTER) for k in (2, 0))
    old = dead.note(ledger, sends=True)
    for _ in range(FIRST_NOTE_LOOKS + 1):
        for note in (forger.note(ledger, sends=True), observer.note(ledger, sends=True), old, old[:90], b""):
            own.hear(note, ledger)
        lost = own.tick(is_linked=True)
    assert own.may_send
    assert [each.text.split()[0] for each in lost] == ["recorder-0"]


@pytest.fixture
def hook(monkeypatch):
    monkeypatch.setattr(sender, "GAP_S", 0.001)
    monkeypatch.setattr(sender, "LAST_WORD_S", TIMEOUT_S)
    with webhook() as served:
        yield served


async def look_until(session, condition, **changes):
    """Run one recorder's alerts until `condition` holds; return what it complained about."""
    complaints = []
    alerts = SessionAlerter(session, complaints.append)
    for _ in range(4):
        await alerts.look(now(**changes), ())
    await until(condition)
    await alerts.close()
    return complaints


def test_a_halt_outlasts_refusals_and_a_restart_and_is_sent_once(tmp_path, hook):
    session = session_in(tmp_path, on_alert=hook.url)
    hook.respond = lambda body: Response((429, 503)[len(hook.requests) % 2])
    asyncio.run(look_until(session, lambda: len(hook.requests) > 3, trading="halted"))
    hook.respond = lambda body: Response()
    for _ in range(2):
        asyncio.run(look_until(session, hook.accepted, trading="halted"))
    assert [each["kind"] for each in hook.accepted()] == ["halted"]
    assert len({each.json()["id"] for each in hook.requests}) == 1


def test_no_request_is_made_before_retry_after(tmp_path, hook):
    hook.respond = lambda body: Response(429, "600")

    async def main():
        alerts = SessionAlerter(session_in(tmp_path, on_alert=hook.url), lambda sentence: None)
        await alerts.look(now(trading="halted"), ())
        await until(lambda: bool(alerts.alerter.failure))
        await asyncio.sleep(0.05)
        await alerts.close()

    asyncio.run(main())
    assert len(hook.requests) == 1


def test_the_rate_limit_delays_lesser_alerts_and_no_halt(tmp_path, hook):
    async def main():
        alerts = SessionAlerter(session_in(tmp_path, on_alert=hook.url, alert_rate_max_minute=1), lambda sentence: None)
        alerts.alerter.tell(Alert(Severity.WARNING, kind, kind) for kind in "ab")
        await until(hook.accepted)
        await alerts.look(now(trading="halted"), ())
        await until(lambda: [kind for kind, _ in alerts.alerter.ledger.waiting()] == ["b"])
        await alerts.close()

    asyncio.run(main())
    assert [each["kind"] for each in hook.accepted()] == ["a", "halted"]


def test_a_message_that_the_receiver_refuses_holds_up_no_other(tmp_path, hook):
    hook.respond = lambda body: Response(400 if b"HALTED" in body else 200)
    session = session_in(tmp_path, on_alert=hook.url)
    asyncio.run(look_until(session, hook.accepted, trading="halted", gateway_connected=False))
    assert [each["kind"] for each in hook.accepted()] == ["gateway"]


def test_a_halt_that_was_refused_once_waits_for_one_lesser_alert_at_most(tmp_path, hook):
    hook.respond = lambda body: Response(200 if hook.requests else 404)

    async def main():
        alerts = SessionAlerter(session_in(tmp_path, on_alert=hook.url), lambda sentence: None)
        alerts.alerter.tell(Alert(Severity.ERROR, kind, kind) for kind in ("a", "b", "halted"))
        await until(lambda: len(hook.accepted()) == 3)
        await alerts.close()

    asyncio.run(main())
    assert [each["kind"] for each in hook.accepted()] == ["a", "halted", "b"]


@pytest.mark.parametrize("damage", ["flipped", "folder"])
def test_a_damaged_queue_is_reported_and_stops_no_alert(tmp_path, hook, damage):
    session = session_in(tmp_path, on_alert=hook.url)
    asyncio.run(look_until(session, hook.accepted, gateway_connected=False))
    file = queue_file(session)
    if damage == "flipped":
        file.write_bytes(file.read_bytes().replace(b"gateway", b"gateuay"))
    else:
        file.unlink()
        file.mkdir()
    asyncio.run(look_until(session, lambda: len(hook.accepted()) == 3, trading="halted"))
    assert [each["kind"] for each in hook.accepted()] == ["gateway", "halted", "damaged alert queue"]


@pytest.mark.parametrize("text", ["on_alert = [\n", "", 'nodes = "many"\n', None])
def test_a_recorder_that_starts_with_bad_settings_reports_them(tmp_path, hook, text):
    session = session_in(tmp_path, on_alert=hook.url)
    assert ForgivingSession(tmp_path).settings().on_alert == hook.url
    if text is None:
        session.settings_file.unlink()
    else:
        session.settings_file.write_text(text, encoding="utf-8")
    assert ForgivingSession(tmp_path).settings().on_alert == hook.url
    asyncio.run(look_until(session, lambda: len(hook.accepted()) == 2, trading="halted"))
    assert [each["kind"] for each in hook.accepted()] == ["halted", "invalid settings"]


def test_turning_alerts_off_removes_the_copy_of_their_address(tmp_path):
    session = session_in(tmp_path, on_alert="tell secret")
    ForgivingSession(tmp_path).settings()
    write_changes(session.settings_file, {"on_alert": ""})
    assert ForgivingSession(tmp_path).settings().on_alert == ""
    assert not any(b"tell secret" in file.read_bytes() for file in tmp_path.rglob("*.toml"))


def test_the_alert_about_a_failed_swarm_says_what_is_held(tmp_path, hook):
    session = session_in(tmp_path, on_alert=hook.url)
    HoldingsFile(session).store(Holdings(0, {"AAA": 5.0}, stops={}, is_connected=True))
    failed = replace(FakeSession(seed=3, cycles=1).snapshot(), phase="failed: gateway keeps dying " + "x" * 1_000)

    async def look() -> None:
        alerts = SessionAlerter(session, print)
        await alerts.look(failed, ())
        await alerts.close()

    asyncio.run(look())
    (text,) = hook.texts()
    assert "failed: gateway keeps dying" in text
    assert text.endswith("no stop order at the venue: 5 AAA")


def test_a_recorder_that_cannot_run_says_so(tmp_path, hook):
    asyncio.run(report_failure(session_in(tmp_path, on_alert=hook.url), "recorder", "roster.toml is damaged"))
    (text,) = hook.texts()
    assert text.endswith("sends no further alerts: roster.toml is damaged")


@pytest.mark.slow
def test_a_damaged_recording_is_named_and_recording_resumes_once_it_is_moved(tmp_path, monkeypatch):
    monkeypatch.setattr(recorder, "RETRY_S", 0.0)
    session, complaints = Session(tmp_path), []
    session.recording_file.write_bytes(os.urandom(20_000))

    async def main():
        writer = RecordingWriter(session, 100, complaints.append)
        writer.offer(HEALTHY, HEALTHY.orders)
        await until(lambda: bool(writer.problem))
        session.recording_file.rename(tmp_path / "damaged")
        writer.offer(HEALTHY, ())
        await writer.close()
        assert writer.problem == ""

    asyncio.run(main())
    (complaint,) = complaints
    assert complaint.startswith(f"nothing is being recorded: {session.recording_file}")
    recording = SessionRecording(session.recording_file, read_only=True)
    assert len(recording.newest_cycles(99)) == 5
    assert recording._db.execute("SELECT count(*) FROM orders").fetchone() == (len(HEALTHY.orders),)
    recording.close()


def test_a_cycle_record_leaves_memory_only_once_it_is_in_the_file(tmp_path):
    written = recorder.WRITTEN_CYCLES_KEPT + 50
    records = deque(replace(HEALTHY.cycles[0], cycle=number) for number in range(1, 3 * written + 1))
    first_snapshot = replace(HEALTHY, cycles=tuple(records)[:written])
    with closing(SessionRecording(tmp_path / "recording.duckdb")) as recording:
        taking = recorder.Recorder(recording, 10**8)
        taking.take(first_snapshot)
        taking.drop_written(records)
        assert records[0].cycle == 1

        taking.write()
        taking.take(replace(HEALTHY, cycles=tuple(records)))
        taking.drop_written(records)
        assert records[0].cycle == written + 1

        taking.write()
        taking.drop_written(records)
        assert len(records) == recorder.WRITTEN_CYCLES_KEPT


def test_the_heartbeat_is_called_only_while_the_swarm_trades(tmp_path, hook, monkeypatch):
    monkeypatch.setattr(heartbeat, "HEARTBEAT_S", 0.0)
    session = session_in(tmp_path, heartbeat_url=f"{hook.url}/letmein")

    async def main():
        alerts = SessionAlerter(session, lambda sentence: None)
        for cycles, trading in ((5, "active"), (5, "active"), (6, "active"), (7, "halted"), (7, "active")):
            await alerts.look(now(cycles_total=cycles, trading=trading), ())
            await (alerts._heartbeat._request or asyncio.sleep(0))
        await alerts.close()

    asyncio.run(main())
    assert [(each.method, each.path) for each in hook.requests] == [("GET", "/letmein")]
    assert "letmein" not in json.dumps(session.settings().model_dump(mode="json")) + repr(session.settings())
