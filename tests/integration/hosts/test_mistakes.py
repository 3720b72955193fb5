"""Setting up hosts with repeated steps, wrong addresses, noisy logins and lost files. No process is started."""

from __future__ import annotations

import asyncio
import os
import shutil
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from core.commands.hosts.admitting import _RosterEditor, admit, new_entry, revoke
from core.commands.hosts.founding import found, init_swarm, invite, known_members, operator_of
from core.commands.hosts.joining import accept
from core.commands.hosts.start import absent_members
from core.commands.launch.host import host_processes
from core.commands.launch.process import _member_name, _run, run_supervised
from core.commands.launch.start import StartedSwarm
from core.commands.launch.supervisor import in_words
from core.model.toggles import Toggles
from core.session.hosts.admission import admitted
from core.session.hosts.invitation import decode_invitation
from core.session.hosts.own_keys import own_identities
from core.session.hosts.request import JoinRequest
from core.session.settings import load_settings
from core.session.store import GATEWAY_ID, ProcessState, Session, SessionError, SupervisorStatus
from core.session.store.use import in_use
from net.storage.log import LogDamaged
from net.transport.roster.chain import WitnessedChange, witness
from tests.support.market.in_turn import STRATEGY, flat_market
from tests.support.net.rosters import Signatories
from tests.support.processes.joined_hosts import FOUNDERS, Run, found_swarm, free_address, join, quiet

pytestmark = pytest.mark.slow

OUTSIDE_VENUE = "ws://127.0.0.1:9"
NOT_OURS = "192.0.2.1:7000"


@pytest.fixture
def invitation(tmp_path: Path) -> str:
    file = tmp_path / "invitation"
    file.write_bytes(invite(init_swarm(load_settings(venue_address=OUTSIDE_VENUE), tmp_path / "desk"))[1])
    return str(file)


def admitted_name(operator: Session, request: JoinRequest) -> str:
    return asyncio.run(admit(operator, request, "", 0, quiet)).name


def test_repeating_the_admissions_changes_no_name(tmp_path: Path) -> None:
    operator = init_swarm(load_settings(venue_address=OUTSIDE_VENUE), tmp_path / "operator")
    hosts = [(Session(tmp_path / f"host-{k}"), role, free_address()) for k, role in enumerate([*FOUNDERS, "gateway"])]
    first, second = ([admitted_name(operator, join(operator, *host)) for host in hosts] for _ in range(2))
    assert first == second == ["node-0", "node-1", "node-2", "node-3", "gateway", "gateway-1"]

    asyncio.run(revoke(operator, "gateway"))
    with pytest.raises(SessionError, match="admit a successor to the revoked first gateway"):
        found(operator)
    assert admitted_name(operator, join(operator, Session(tmp_path / "other"), "gateway")) == "gateway"


def test_the_gateway_of_an_embedded_venue_can_correct_its_address(operator: Session, tmp_path: Path) -> None:
    for port in (7_001, 7_002):
        admitted_name(operator, join(operator, Session(tmp_path / "host"), "gateway", f"127.0.0.1:{port}"))
    assert known_members(operator).roster.get(GATEWAY_ID).address == ("127.0.0.1", 7_002)


def test_founders_that_are_admitted_at_once_are_all_kept(operator: Session, tmp_path: Path) -> None:
    requests = [join(operator, Session(tmp_path / f"host-{k}"), "node") for k in range(4)]
    with ThreadPoolExecutor(4) as threads:
        names = list(threads.map(lambda request: admitted_name(operator, request), requests))
    assert sorted(names) == ["node-0", "node-1", "node-2", "node-3"]
    assert len(known_members(operator).roster.of_role("node")) == 4


def test_an_admission_does_not_overwrite_one_that_another_operator_has_just_made() -> None:
    swarm = Signatories()
    ours, theirs = (new_entry(swarm.chain, JoinRequest("recorder", bytes([k]) * 32, "", None)) for k in (1, 2))
    swarm.change([theirs])
    editor = _RosterEditor(SimpleNamespace(chain=swarm.chain, identity=swarm.keys[200]))
    with pytest.raises(SessionError, match="another operator is changing the members"):
        asyncio.run(editor.change([ours]))


def test_a_node_that_the_quorum_needs_is_not_moved() -> None:
    swarm, voters = Signatories(), (0, 1, 2, 3)

    async def reach(node: int) -> bool:
        return node != 3

    snapshot = SimpleNamespace(toggles=Toggles())
    editor = _RosterEditor(SimpleNamespace(chain=swarm.chain, identity=None, reach=reach, snapshot=lambda: snapshot))
    asyncio.run(editor.check_spared(swarm.first.get(3), voters))
    with pytest.raises(SessionError, match="only 3 of 4 voting nodes respond"):
        asyncio.run(editor.check_spared(swarm.first.get(0), voters))


@pytest.mark.parametrize(("address", "kind"), [("localhost:7000", "IPv4 loopback"), ("[2001:db8::1]:7000", "IPv6")])
def test_a_member_that_could_not_reach_the_others_is_refused(
    operator: Session, tmp_path: Path, address: str, kind: str
) -> None:
    admitted_name(operator, join(operator, Session(tmp_path / "first"), "node", "n0.example:7000"))
    with pytest.raises(SessionError, match=f"is an {kind} address, so it cannot reach node-0"):
        admitted_name(operator, join(operator, Session(tmp_path / "second"), "node", address))


def test_join_refuses_an_address_at_which_the_host_cannot_be_reached(
    on: Run, invitation: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refusal(address: str) -> str:
        code, out, err = on("host", "join", invitation, "--role", "node", "--address", address)
        assert (code, out, (tmp_path / "host" / "sessions" / "desk").exists()) == (2, "", False)
        return err

    assert "not an address of this host; correct it, or behind NAT use --listen 0.0.0.0:7000" in refusal(NOT_OURS)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("127.0.0.1", 0))
        assert "Address already in use" in refusal(f"127.0.0.1:{other.getsockname()[1]}")
    assert "finds no IPv4 address" in refusal("n0..example:7000")
    monkeypatch.setattr(socket, "getaddrinfo", lambda host, port, *rest: [(0, 0, 0, "", ("127.0.1.1", port))])
    assert "the name means 127.0.1.1" in refusal("n0.example:7000")


def test_a_process_listens_where_join_was_told(
    on: Run, invitation: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    local, used = free_address(), []
    assert on("host", "join", invitation, "--role", "node", "--address", NOT_OURS, "--listen", local)[0] == 0

    def body(name: str, listen: str | None, *rest: object) -> None:
        used.append(listen)
        raise SessionError("far enough")

    monkeypatch.setattr("core.commands.launch.process._body", body)
    with pytest.raises(SessionError, match="far enough"):
        asyncio.run(_run("node-0", Session(tmp_path / "host" / "sessions" / "desk"), False, None, None, None))
    assert used == [local]


def test_join_refuses_keys_and_commands_that_would_fail_later(on: Run, invitation: str, tmp_path: Path) -> None:
    keys = tmp_path / "venue.json"
    gateway = "join", invitation, "--role", "gateway", "--address", free_address(), "--venue-keys", str(keys)
    assert f"there is no file {keys}" in on("host", *gateway)[2]
    keys.write_text('{"api_key": "k", "secret": "s"}', encoding="utf-8")
    keys.chmod(0o644)
    assert "chmod 600" in on("host", *gateway)[2]
    assert "not executable" in on("host", "join", invitation, "--role", "recorder", "--on-alert", f"{keys} now")[2]
    keys.chmod(0o600)
    assert on("host", *gateway)[0] == 0


def test_what_a_login_script_prints_does_no_harm(on: Run, invitation: str, tmp_path: Path) -> None:
    Path(invitation).write_bytes(b"Welcome\r\n" + Path(invitation).read_bytes())
    request = on("host", "join", invitation, "--role", "observer")[1]
    (tmp_path / "request").write_text(f"Welcome\r\n\x1b]0;host\x07{request}\x1b[0m\r\n", encoding="utf-8")
    words = "admit", str(tmp_path / "request"), "--role", "observer", "--session", str(tmp_path / "desk")
    assert on("operator", *words)[1] == "admitted observer-0"


def test_a_host_that_gets_no_final_members_says_so_with_its_exit_code(on: Run, invitation: str) -> None:
    on("host", "join", invitation, "--role", "observer")
    code, _, err = on("host", "join", invitation)
    assert (code, "write one with `tradetui invite --found`" in err) == (2, True)


def test_a_later_host_gets_the_data_that_the_swarm_began_with(tmp_path: Path) -> None:
    data = flat_market(tmp_path)
    operator, first = init_swarm(load_settings(data=str(data)), tmp_path / "operator"), data.read_bytes()
    data.write_bytes(first[:-100])
    join(operator, host := Session(tmp_path / "host"), "node")
    assert Path(host.settings().data).read_bytes() == first


def test_join_restores_lost_files_and_keeps_the_key(tmp_path: Path) -> None:
    (tmp_path / "in_turn.py").write_text(STRATEGY, encoding="utf-8")
    settings = load_settings(data=str(flat_market(tmp_path)), strategy=str(tmp_path / "in_turn.py"))
    operator = init_swarm(settings, tmp_path / "operator")
    host = asyncio.run(found_swarm(operator, FOUNDERS))["node-1"]

    def files() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in host.directory.rglob("*") if path.is_file()}

    whole, told = files(), list[str]()
    for name in ("strategy", "inputs", "session.toml"):
        path = host.directory / name
        shutil.rmtree(path) if path.is_dir() else path.unlink()
        accept(host, *decode_invitation(invite(operator)[1]), "", {}, told.append, project=tmp_path)
        assert (files(), told[-1].startswith(f"restored {name}")) == (whole, True)

    shutil.rmtree(host.directory / "strategy")
    with pytest.raises(SessionError, match=r"in_turn\.py is missing"):
        asyncio.run(_member_name("node", host, asyncio.Event()))
    host.roster_file.unlink()
    with pytest.raises(SessionError, match="copy it from another host"):
        asyncio.run(asyncio.wait_for(admitted(host, "node", asyncio.Event(), quiet), 5))


def test_start_notices_new_keys_and_processes_that_were_given_up(operator: Session) -> None:
    host = asyncio.run(found_swarm(operator, FOUNDERS))["node-0"]
    os.utime(host.key_file("node-0"), (0, 0))

    def absent(state: str) -> list[str]:
        started_ns = time.time_ns() - 60 * 10**9
        return absent_members(host, SupervisorStatus(1, started_ns, "", True, (ProcessState("node", 2, state, 0),)))

    assert (absent("running"), absent("stopped")) == ([], ["node"])
    join(operator, host, "recorder")
    assert absent("running") == ["recorder"]


def test_start_does_not_run_a_second_copy_of_a_service(
    on: Run, operator: Session, monkeypatch: pytest.MonkeyPatch
) -> None:
    host = asyncio.run(found_swarm(operator, FOUNDERS))["node-0"]
    monkeypatch.setattr("core.commands.launch.start.LET_GO_S", 0.0)
    monkeypatch.delattr("core.commands.launch.start.subprocess")
    with in_use(host.directory):
        code, _, err = on("host", "start", str(host.directory), "--trust")
    assert (code, "already run on this host, as services or in the foreground" in err) == (2, True)


def test_revoking_an_operator_warns_that_its_permits_end(on: Run, tmp_path: Path) -> None:
    operator = init_swarm(load_settings(venue_address="wss://venue.invalid"), tmp_path / "operator")
    admitted_name(operator, join(operator, Session(tmp_path / "spare"), "operator"))
    told = on("laptop", "revoke", "operator-1", "--session", str(operator.directory))[2]
    assert "a gateway whose only permit is from operator-1 stops" in told


def test_a_revoked_member_is_not_started_again(operator: Session, monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = asyncio.run(found_swarm(operator, [*FOUNDERS, "recorder"]))
    host, chain = hosts["recorder-0"], hosts["recorder-0"].roster_chain()
    assert host_processes(host, host.settings()) == ("recorder",)
    change = chain.sign([], [own_identities(host, "recorder")[0][1].id], 1, operator_of(operator))
    witnesses = {k: witness(change, own_identities(hosts[f"node-{k}"], "node")[0][0]).witnesses[k] for k in (0, 1)}
    assert chain.extend(WitnessedChange(change, witnesses))
    assert host_processes(host, host.settings()) == ()

    monkeypatch.setattr("core.commands.launch.process.run_process", Mock(side_effect=SessionError("revoked")))
    with pytest.raises(SystemExit, match="78"):
        run_supervised("recorder", host.directory)


def test_the_supervisor_passes_on_the_remedy_for_a_damaged_log() -> None:
    error = LogDamaged(Path("/home/someone/.local/state/tradetui/sessions/desk/node-3/log"), 248, "x" * 50)
    assert in_words(error).endswith(str(error))


@pytest.mark.parametrize("command", ["kill", "stop", "start"])
def test_a_command_does_not_guess_which_of_two_swarms_is_meant(on: Run, tmp_path: Path, command: str) -> None:
    for name in ("desk", "trial"):
        init_swarm(load_settings(), tmp_path / "laptop" / "sessions" / name)
    code, _, err = on("laptop", command)
    assert (code, "several swarms (trial, desk), so nothing was done" in err) == (2, True)


@pytest.mark.parametrize(("setting", "is_warned"), [("true", True), ("false", False)])
def test_start_warns_if_the_logout_will_end_its_processes(
    on: Run, operator: Session, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, setting: str, is_warned: bool
) -> None:
    host = asyncio.run(found_swarm(operator, FOUNDERS))["node-0"]
    (tmp_path / "busctl").write_text(f'#!/bin/sh\n[ "$5" = KillUserProcesses ] && echo b {setting}\n', encoding="utf-8")
    (tmp_path / "busctl").chmod(0o700)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("XDG_SESSION_ID", "7")
    monkeypatch.setattr("core.commands.launch.start.start_swarm", Mock(return_value=StartedSwarm(host, Mock())))
    monkeypatch.setattr("core.commands.hosts.start._wait_until_up", Mock(return_value=""))
    code, out, _ = on("laptop", "start", str(host.directory), "--trust")
    assert (code, "KillUserProcesses is on" in out) == (0, is_warned)
