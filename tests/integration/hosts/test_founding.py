"""`tradetui init`, `invite`, `join` and `admit` before any process runs."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from core.commands.hosts.founding import init_swarm, invite, operator_of
from core.commands.hosts.joining import accept
from core.commands.launch.host import host_processes
from core.session.hosts import invitation as invitations
from core.session.hosts.invitation import decode_invitation, encode_invitation
from core.session.hosts.request import decode_request
from core.session.retention import prune_sessions
from core.session.settings import load_settings
from core.session.store import Session, SessionError, sessions_root
from tests.support.market.in_turn import STRATEGY, flat_market
from tests.support.processes.joined_hosts import FOUNDERS, Run, found_swarm, free_address, join, quiet

pytestmark = pytest.mark.slow


def test_hosts_join_with_keys_that_never_leave_them(on: Run, tmp_path: Path) -> None:
    file = str(tmp_path / "invitation")
    assert "second operator" in on("desk", "init", "fund")[2]
    roles = [*FOUNDERS, "recorder", "operator", "observer"]
    names = []
    for number, role in enumerate(roles):
        written = on("desk", "invite", "--output", file)[2]
        address = ["--address", free_address()] if role in FOUNDERS else []
        _, request, joined = on(f"host-{number}", "join", file, "--role", role, *address)
        code, admitted, shown = on("desk", "admit", request, "--role", role)
        assert code == 0
        assert written.split()[2] == joined.split()[2]
        assert f"request fingerprint {shown.split()[2]}" in joined
        names.append(admitted.split()[1])
    assert names == ["node-0", "node-1", "node-2", "node-3", "gateway", "recorder-0", "operator-1", "observer-0"]

    assert on("desk", "invite", "--found", "--output", file)[0] == 0
    for number, name in enumerate(names):
        assert f"this host is {name} of swarm fund" in on(f"host-{number}", "join", file)[2]
    hosts = [Session(tmp_path / f"host-{number}" / "sessions" / "fund") for number in range(len(roles))]
    assert {host.roster() for host in hosts} == {Session(tmp_path / "desk" / "sessions" / "fund").roster()}
    processes = [host_processes(host, host.settings()) for host in hosts[3:]]
    assert processes == [("node",), ("venue", "gateway"), ("recorder",), (), ()]
    contents = [path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()]
    keys = [path.read_bytes().splitlines()[1] for path in tmp_path.rglob("*.key")]
    assert [sum(key in content for content in contents) for key in keys] == [1] * (len(roles) + 1)


def test_a_request_is_admitted_only_as_the_operator_expects_it(on: Run, tmp_path: Path) -> None:
    file = str(tmp_path / "invitation")
    on("desk", "init")
    on("other", "init")
    on("desk", "invite", "--output", file)
    assert "not 0000" in on("host", "join", file, "--role", "operator", "--fingerprint", "0000")[2]
    assert not (tmp_path / "host" / "sessions" / "swarm").exists()
    request = on("host", "join", file, "--role", "operator")[1]

    assert "asks for the role operator, not node" in on("desk", "admit", request, "--role", "node")[2]
    assert "not 0000" in on("desk", "admit", request, "--fingerprint", "0000")[2]
    assert "incomplete or was changed" in on("desk", "admit", request[:-8], "--role", "operator")[2]
    assert "not from a current operator of this swarm" in on("other", "admit", request, "--role", "operator")[2]
    assert "admit 4 more nodes and a gateway first" in on("desk", "invite", "--found", "--output", file)[2]
    assert "the members are operator-0" in on("desk", "revoke", "operator-1")[2]
    assert "needs --address" in on("host", "join", file, "--role", "node")[2]
    assert "cannot dial" in on("host", "join", file, "--role", "node", "--address", "0.0.0.0:1")[2]
    assert "pace cannot be chosen for one host" in on("host", "join", file, "--set", "pace=1/s")[2]
    on("other", "invite", "--output", file)
    assert "belongs to another swarm" in on("host", "join", file)[2]


def test_the_invitation_has_no_secret_and_a_host_supplies_its_own(tmp_path: Path) -> None:
    feed = "https://news.example/rss?token=s3cret"
    settings = load_settings(headlines=feed, on_alert="https://chat.example/s3cret", venue_keys="/s3cret.json")
    operator, host = init_swarm(settings, tmp_path / "operator"), Session(tmp_path / "host")
    assert b"s3cret" not in invite(operator)[1]

    with pytest.raises(SessionError, match="TRADETUI_HEADLINES"):
        join(operator, host, "node")
    assert not host.directory.exists()
    join(operator, host, "node", headlines=feed)
    assert (host.settings().headlines, host.settings().on_alert, host.settings().venue_keys) == (feed, "", "")


def test_strategy_and_data_reach_a_host_which_is_told_what_it_will_run(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data, strategy = flat_market(tmp_path), tmp_path / "in_turn.py"
    strategy.write_text(STRATEGY, encoding="utf-8")
    operator = init_swarm(load_settings(data=str(data), strategy=str(strategy)), tmp_path / "operator")
    host, told = Session(tmp_path / "host"), list[str]()
    accept(host, *decode_invitation(invite(operator)[1]), "node", {}, told.append, project=tmp_path)
    assert told == [f"members of this swarm run the strategy file {host.directory}/strategy/in_turn.py"]
    assert host.strategies()[0].file.read_text() == STRATEGY
    copy = Path(host.settings().data)
    assert (copy.is_relative_to(host.directory), copy.read_bytes()) == (True, data.read_bytes())

    monkeypatch.setattr(invitations, "INPUT_BYTES_MAX", 10)
    with pytest.raises(SessionError, match="differs from the operator's `data`"):
        join(operator, Session(tmp_path / "far"), "node", data=str(strategy))
    join(operator, Session(tmp_path / "far"), "node", data=str(copy))


@pytest.mark.parametrize(
    "changed",
    [
        {"files": {"strategy/../../x": b""}},
        {"files": {"/tmp/x": b""}},
        {"files": {"strategy/mine.py": b""}},
        {"strategy": {"../x": ""}},
        {"strategy": {"/tmp/x": ""}},
        {"files": {"keys/node-0.key": b""}},
        {"swarm": "../x"},
        {"settings": {"on_alert": "run this"}},
        {"withheld": {"on_alert": "run this"}},
    ],
)
def test_an_invitation_cannot_reach_beyond_its_folders(operator: Session, changed: dict[str, object]) -> None:
    data, _ = encode_invitation(msgspec.structs.replace(invite(operator)[0], **changed), operator_of(operator))
    with pytest.raises(SessionError, match="the invitation is refused"):
        decode_invitation(data)


def test_a_damaged_invitation_is_refused(operator: Session) -> None:
    data = invite(operator)[1]
    for damaged, reason in ((data[:-9], "incomplete"), (data.replace(b"us-stocks", b"uk-stocks"), "was changed")):
        with pytest.raises(SessionError, match=reason):
            decode_invitation(damaged)


def test_a_gateway_on_a_second_host_needs_an_outside_venue(operator: Session, tmp_path: Path) -> None:
    asyncio.run(found_swarm(operator, FOUNDERS))
    with pytest.raises(SessionError, match="needs an outside venue"):
        join(operator, Session(tmp_path / "standby"), "gateway")


def test_a_member_that_joins_again_keeps_its_key_unless_it_asks_for_a_new_one(on: Run, operator: Session) -> None:
    host = asyncio.run(found_swarm(operator, FOUNDERS))["node-2"]
    file = operator.directory.with_name("invitation")
    file.write_bytes(invite(operator)[1])
    words = "join", str(file), "--session", str(host.directory), "--role", "node", "--address", free_address()
    _, request, told = on("host", *words)
    assert "this host is node-2 already" in told
    assert decode_request(request).public_key == host.roster().get(2).public_key
    assert [key.name for key in host.directory.rglob("*.key")] == ["node-2.key"]
    assert decode_request(on("host", *words, "--new-key")[1]).public_key != host.roster().get(2).public_key


def test_old_sessions_are_removed_but_not_a_joined_one(
    operator: Session, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    for name in "abc":
        accept(Session(sessions_root() / name), *decode_invitation(invite(operator)[1]), "observer", {}, quiet)
    assert prune_sessions(1) == []
