"""Commands on a host that runs no member of its swarm: they reach the members, or say that they cannot."""

from __future__ import annotations

import io
import json
import shutil
from pathlib import Path
from types import SimpleNamespace

import pytest

from core.model.books import BooksCheck, BooksState
from core.model.messages import GatewayReport
from core.session.store import Session
from tests.support.command_line import said
from tests.support.sessions.past import ORDERS, flip_a_bit, session_with_past
from tests.support.sessions.served import MEMBERS, host_of, served

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def past(tmp_path_factory: pytest.TempPathFactory) -> Session:
    return session_with_past(tmp_path_factory.mktemp("past"))


@pytest.fixture
def session(past: Session, tmp_path: Path) -> Session:
    return Session(shutil.copytree(past.directory, tmp_path / "session"))


@pytest.fixture
def run(session, capsys, monkeypatch):
    def run(host: str, *words: str) -> tuple[int, str, str]:
        return said(capsys, monkeypatch, *words, "--session", str(host_of(session, host).directory))

    return run


def test_verify_and_pnl_fetch_the_records_and_no_key(session, run, monkeypatch, capsys, tmp_path):
    local_pnl = said(capsys, monkeypatch, "pnl", str(session.directory))[1]
    with served(session, monkeypatch):
        assert run("observer-0", "verify", "--json", str(tmp_path / "verdict.json"))[0] == 0
        assert run("observer-0", "pnl")[1].splitlines()[:-2] == local_pnl.splitlines()[:-2]
        flip_a_bit(min((host_of(session, "node-2").directory / "node-2" / "history").iterdir()))
        code, out, _ = run("observer-0", "verify")
    verdict = json.loads((tmp_path / "verdict.json").read_text())
    assert [verdict["counts"][name] for name in ("nodes", "decisions", "orders at the venue")] == [4, ORDERS, ORDERS]
    assert verdict["unchecked"] == ["orders in flight and the venue's balances: the swarm is running"]
    assert code == 1, "the cached copy must not hide damage on a member's disk"
    assert "files are intact: node-2/history" in out
    assert [key.name for key in host_of(session, "observer-0").directory.rglob("*.key")] == ["observer-0.key"]


def test_verify_names_members_that_it_could_not_check(session, run, monkeypatch):
    with served(session, monkeypatch):
        run("operator-0", "verify")
    with served(session, monkeypatch, MEMBERS[:3]):
        code, out, _ = run("operator-0", "verify")
    assert code == 0
    assert "not checked: the records of node-3: it did not respond" in out
    assert "not checked: the records of gateway: it did not respond" in out
    assert "nodes\t3" in out
    assert "orders at the venue" not in out


def test_verify_says_why_it_got_no_records(session, run, monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda folder: SimpleNamespace(free=0))
    with served(session, monkeypatch):
        code, _, err = run("operator-0", "verify")
    assert (code, "more than is free in" in " ".join(err.split())) == (2, True)


def test_verify_on_the_gateways_host_checks_what_is_there(session, run, monkeypatch):
    with served(session, monkeypatch, ()):
        code, out, _ = run("gateway", "verify")
    assert code == 0
    assert f"orders at the venue\t{ORDERS}" in out
    assert "not checked: the records of node-0, node-1, node-2, node-3" in out


@pytest.mark.parametrize("command", ["kill", "stop", "limits", "verify"])
def test_a_command_that_reaches_nobody_says_so(session, run, monkeypatch, command):
    with served(session, monkeypatch, ()):
        monkeypatch.setattr("core.observe.client.link.REACH_S", 0.05)
        code, out, err = run("operator-0", command)
    assert (code, out) == (2, "")
    assert "cannot reach the swarm of session session: no member responded" in err


def test_the_status_of_a_swarm_out_of_reach_is_unknown(session, run, monkeypatch):
    with served(session, monkeypatch, ()):
        monkeypatch.setattr("core.observe.client.link.REACH_S", 0.05)
        code, out, _ = run("observer-0", "status", "--json")
    status = json.loads(out)
    assert (code, status["state"], status["trading"]) == (3, "unknown", "unknown")
    assert {member["state"] for member in status["members"]} == {"unknown"}
    assert (status["operators"][0], status["observers"][0]) == ("operator-0", "observer-0")


@pytest.mark.parametrize("books", [BooksCheck(BooksState.EQUAL), BooksCheck(BooksState.DIFFERENT, ("3,000 KO less",))])
def test_status_shows_a_lasting_difference_in_the_books(session, run, monkeypatch, tmp_path, books):
    with served(session, monkeypatch) as swarm:
        swarm.members["gateway"].gateway_report = GatewayReport(1, "connected", 0, 0, 0, (), books=books)
        _, out, _ = run("observer-0", "status", "--json", str(tmp_path / "status.json"))
    assert ("the account holds 3,000 KO less than the swarm's books" in out) == bool(books.differences)
    written = json.loads((tmp_path / "status.json").read_text())["books"]
    assert (written["state"], written["differences"]) == (books.state, list(books.differences))


@pytest.mark.parametrize(("host", "command"), [("observer-0", "kill"), ("node-1", "stop")])
def test_the_wrong_kind_of_key_is_named(session, run, monkeypatch, host, command):
    with served(session, monkeypatch, ()):
        code, _, err = run(host, command)
    assert code == 2
    assert "needs an operator's key" in err
    assert f"holds only the key of {host}" in err


def test_stop_ends_the_nodes_before_the_gateway_and_names_who_is_left(session, run, monkeypatch):
    with served(session, monkeypatch, MEMBERS[1:]) as swarm:
        code, out, err = run("operator-0", "stop")
    assert sorted(swarm.stopped[:3]) + swarm.stopped[3:] == list(MEMBERS[1:])
    assert code == 1
    assert "node-0: not stopped: it did not respond" in out
    assert "node-0 may still be running" in err


@pytest.mark.parametrize(
    ("is_named", "is_terminal", "answer", "is_asked", "is_stopped"),
    [
        (False, True, "n\n", True, False),
        (False, True, "", True, False),
        (False, True, "yes\n", True, True),
        (False, False, "n\n", False, True),
        (True, True, "n\n", False, True),
    ],
)
def test_stop_without_a_name_asks_at_a_terminal_before_it_stops_other_hosts(
    session, capsys, monkeypatch, is_named, is_terminal, answer, is_asked, is_stopped
):
    host, typed = host_of(session, "operator-0"), io.StringIO(answer)
    typed.isatty = lambda: is_terminal
    monkeypatch.setattr("sys.stdin", typed)
    monkeypatch.setattr("core.commands.hosts.stop.running_session", lambda directory: host)
    with served(session, monkeypatch) as swarm:
        code, _, err = said(capsys, monkeypatch, "stop", *[str(host.directory)] * is_named)
    assert ("on all its hosts?" in err) == is_asked
    assert (code, len(swarm.stopped)) == ((0, len(MEMBERS)) if is_stopped else (2, 0))


def test_the_members_of_a_session_from_elsewhere_are_not_contacted(session, run):
    roster = host_of(session, "operator-0").roster_file
    roster.write_text(roster.read_text().replace("127.0.0.1", "desk.invalid"))
    code, _, err = run("operator-0", "verify")
    assert code == 2
    assert "is not a trusted session, so its members were not contacted" in err
    assert not (roster.parent / "fetched").exists()
