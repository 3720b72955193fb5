"""`tradetui service` writes one unit for each process of this host, and `doctor --alert` sends a test message."""

from __future__ import annotations

import os

import pytest

from core.session.settings import load_settings
from core.session.store import create_session
from tests.support.command_line import said
from tests.support.processes.webhook import Response, webhook

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    monkeypatch.setattr("core.session.store.creation._market_of", lambda settings: None)


def test_a_host_gets_units_for_the_members_whose_keys_it_has(tmp_path, capsys, monkeypatch):
    session = create_session(load_settings(), tmp_path / "desk")
    session.roster_file.write_text(session.roster_file.read_text("utf-8").replace("127.0.0.1", "192.0.2.1"), "utf-8")
    for key in (session.directory / "keys").glob("*.key"):
        if key.stem not in ("node-2", "observer-0"):
            key.unlink()
    words = ("service", str(session.directory), "--output", str(tmp_path / "units"), "--health", "[::1]:9100")
    if os.getuid() == 0:
        assert said(capsys, monkeypatch, *words)[0] == 2
        os.chown(session.directory, 1_000, 1_000)
    assert said(capsys, monkeypatch, *words)[0] == 0
    node, recorder = sorted((tmp_path / "units").iterdir())
    assert (node.name, recorder.name) == ("tradetui-desk-node-2.service", "tradetui-desk-recorder.service")
    assert '"--id" "2" "--listen" "192.0.2.1:' in node.read_text("utf-8")
    assert '"--health" "[::1]:9101"\n' in recorder.read_text("utf-8")
    assert f"\nUser={session.directory.stat().st_uid}\n" in recorder.read_text("utf-8")


def test_doctor_sends_a_test_message_and_reports_a_refusal(capsys, monkeypatch):
    assert said(capsys, monkeypatch, "doctor", "--alert")[0] == 2
    with webhook() as hook:
        create_session(load_settings(on_alert=f"{hook.url}/letmein"))
        code, printed, _ = said(capsys, monkeypatch, "doctor", "--alert")
        assert (code, "letmein" in printed, [each["kind"] for each in hook.accepted()]) == (0, False, ["test"])
        hook.respond = lambda body: Response(404)
        code, _, errors = said(capsys, monkeypatch, "doctor", "--alert")
        assert (code, "404" in errors) == (1, True)


def test_doctor_shows_the_start_of_a_refusal_as_text_and_without_secrets(capsys, monkeypatch):
    with webhook() as hook:
        create_session(load_settings(on_alert=f"{hook.url}/letmein"))
        hook.respond = lambda body: Response(400, body=b"chat not\r\nfound [/b]\x1b[2J\xff at /letmein " + b"x" * 9_000)
        code, _, errors = said(capsys, monkeypatch, "doctor", "--alert")
    assert code == 1
    assert "chat not found [/b][2J\ufffd at /*** xxx" in " ".join(errors.split())
    assert errors.rstrip().endswith("x…")
    assert len(errors) < 1_000


@pytest.mark.parametrize(("response", "expected_code"), [("OK", 0), ("OK (not found)", 1)])
def test_doctor_tests_the_heartbeat(capsys, monkeypatch, response, expected_code):
    with webhook() as hook:
        create_session(load_settings(on_alert=hook.url, heartbeat_url=f"{hook.url}/letmein"))
        hook.respond = lambda body: Response(body=response.encode())
        code, printed, errors = said(capsys, monkeypatch, "doctor", "--alert")
    assert sorted(each.method for each in hook.requests) == ["GET", "POST"]
    assert code == expected_code
    assert ("OK (not found)" in " ".join(errors.split())) == bool(expected_code)
    assert "letmein" not in printed + errors
