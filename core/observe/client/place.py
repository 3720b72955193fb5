"""Where a monitor finds its swarm: a session directory on this machine, or a node's address with key and roster."""

from __future__ import annotations

import json
import os
import shlex
import socket
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any

import platformdirs

from core.model.phase import RunState
from core.model.records import EventRow, Fault, Severity
from core.observe.analysis.experiment_log import read_experiments
from core.observe.client.connection_keys import take_seat
from core.session.endpoints import peer_name
from core.session.home import home_directory
from core.session.process.disk_trouble import full_disk
from core.session.settings import Settings
from core.session.store import Session, SessionError, gateway_name, is_alive, is_gateway
from net.bounded import shorten
from net.identity import MONITOR_ROLES, Identity, IdentityError, Roster, RosterEntry, parse_address
from net.transport.loopback import host_port, is_loopback

Address = tuple[str, int]

SUPERVISOR_START_S = 10.0
"""How long an earlier run's status file is ignored, while the new supervisor is starting."""
_ATTACHED_EXPERIMENTS = "attached/experiments.jsonl"
"""The file, below the home directory, for experiments on swarms whose session directory is not on this machine."""


@dataclass(frozen=True, slots=True)
class PlaceNews:
    """The information that a monitor reads from the session's files rather than from the nodes."""

    phase: str = ""
    ready: bool = False
    faults: dict[int, Fault] = field(default_factory=dict)
    events: tuple[EventRow, ...] = ()


class LocalPlace:
    """A session directory of this machine; its members may run on other hosts. `RemotePlace` has the same methods."""

    def __init__(self, session: Session, *, read_only: bool) -> None:
        self.session = session
        self.name = session.directory.name
        self.settings: Settings | None = session.settings()
        self.read_only = read_only
        self.is_remote = session.is_remote()
        """Whether the swarm's state must be requested from its members, because no local supervisor runs them all."""
        self._lock: IO[str] | None = None
        self._events_offset = 0
        self._opened_s = time.monotonic()
        self._has_run = False
        self._full_disk = ""

    def open(self) -> tuple[Identity, Roster]:
        """Reserve an identity and return it with the roster. Raises SessionError if keys are missing or all in use."""
        identity, self._lock = take_seat(self.session, read_only=self.read_only, is_remote=self.is_remote)
        return identity, self.session.roster()

    def first_peers(self) -> dict[int, Address | None]:
        """Map the id of each member to dial first to its address. None means the address in the roster."""
        if not self.session.is_spread():
            return dict.fromkeys((*self.session.wanted_nodes(), *self.session.gateways()))
        return dict.fromkeys(each.id for each in spread_members(self.session.roster()))

    def read_news(self) -> PlaceNews:
        """Return the current phase and faults, and the events since the last call."""
        phase, ready = "", False
        state = None if self.is_remote else self.session.read_swarm()
        if state is not None:
            phase, ready = state.phase, state.ready
            runs = is_alive(state.supervisor_pid, str(self.session.directory))
            self._has_run = self._has_run or runs
            if not self._has_run and time.monotonic() < self._opened_s + SUPERVISOR_START_S:
                phase, ready = "starting", False  # the status file is still that of the previous run
            elif not runs and state.run_state not in (RunState.FAILED, RunState.STOPPED):
                command = f"tradetui start {shlex.quote(str(self.session.directory))}"
                phase = f"failed: positions stay open, and the supervisor is gone; `{command}` restarts it"
        events, self._events_offset = self.session.read_events(self._events_offset)
        # The monitor checks this itself, because on a full disk no other process can write an event.
        full, before = full_disk(self.session.directory), self._full_disk
        if full and not before:
            events.append(EventRow(time.time_ns(), Severity.ERROR, "monitor", full))
        self._full_disk = full
        phase = "; ".join(filter(None, (phase, full)))
        return PlaceNews(phase, ready, self.session.read_faults(), tuple(events))

    def add_event(self, severity: Severity, text: str) -> None:
        self.session.add_event(severity, "monitor", text)

    def note_fault(self, node: int, fault: Fault) -> None:
        self.session.set_fault(node, fault)

    def read_faults(self) -> dict[int, Fault]:
        return self.session.read_faults()

    def signal(self, node: int, number: int) -> None:
        """Send a signal to a node's process. Raises SessionError if it does not run on this machine."""
        state = self.session.running()
        processes = state.processes if state is not None else ()
        name = gateway_name(node) if is_gateway(node) else f"node-{node}"
        pid = next((process.pid for process in processes if process.name == name), 0)
        if not pid or not is_alive(pid, str(self.session.directory)):
            raise SessionError(f"no process of {peer_name(node)} runs on this machine")
        os.kill(pid, number)

    def keep_experiment(self, values: dict[str, Any]) -> None:
        append_experiment(self.session.experiments_file, values)

    def kept_experiments(self) -> list[dict[str, Any]]:
        return read_experiments(self.session.experiments_file)[0]

    def close(self) -> None:
        if self._lock is not None:
            self._lock.close()


class RemotePlace:
    """A swarm that is reached through one node's address, with a roster file and a key that this roster lists."""

    def __init__(self, address: str, roster_file: Path, key_file: Path, node: int | None = None) -> None:
        """`node` is the id of the node at `address`. It is needed only if the roster has a different address for that
        node. Raises SessionError."""
        self.settings: Settings | None = None
        self.is_remote = True
        try:
            self._address = parse_address(address)
            self._roster = Roster.load(roster_file)
            self._identity = self._identify(key_file, roster_file)
        except (IdentityError, OSError) as error:
            raise SessionError(str(error)) from error
        self._node = self._listener(roster_file, node)
        self._gateway_key = next((each.public_key.hex() for each in self._roster.of_role("gateway")), "")
        """Identifies the session, because another one at the same address has a different gateway key."""
        self.name = address
        entry = self._roster.get(self._identity.id)
        self.read_only = entry is not None and entry.role == "observer"

    def _identify(self, key_file: Path, roster_file: Path) -> Identity:
        if not key_file.exists():
            raise SessionError(f"{key_file} does not exist; make it with `tradetui keys new {key_file}`")
        anonymous = Identity.load_or_create(key_file, 0)
        entry = next((each for each in self._roster if each.public_key == anonymous.public_key), None)
        if entry is None or entry.role not in MONITOR_ROLES:
            found = "no member has" if entry is None else f"{entry.name} is a {entry.role} and has"
            raise SessionError(
                f"{roster_file}: {found} the key in {key_file}; add it on the swarm's host with `tradetui keys "
                f"roster FILE --add NAME --id N --role observer|operator --public-key {anonymous.public_key.hex()}`"
            )
        return Identity(entry.id, anonymous.signing_key)

    def _listener(self, roster_file: Path, node: int | None) -> int:
        nodes = self._roster.of_role("node")
        if node is not None:
            if node not in {entry.id for entry in nodes}:
                raise SessionError(f"{roster_file}: there is no node {node}")
            return node
        host, port = self._address
        hosts = {host, *_addresses_of(host)}
        found = next((e.id for e in nodes if e.address in {(each, port) for each in hosts}), None)
        if found is None:
            listed = ", ".join(f"node {e.id} {_text(e)}" for e in nodes if e.address is not None)
            raise SessionError(
                f"{roster_file}: no node is listed at {host_port(host, port)} ({shorten(listed, 400)}); give the "
                "number of the node at that address with --node N"
            )
        return found

    def open(self) -> tuple[Identity, Roster]:
        return self._identity, self._roster

    def first_peers(self) -> dict[int, Address | None]:
        gateways = {entry.id: None for entry in self._roster.of_role("gateway") if entry.address is not None}
        return {self._node: self._address, **gateways}

    def read_news(self) -> PlaceNews:
        return PlaceNews()

    def add_event(self, severity: Severity, text: str) -> None:
        """Do nothing: a remote swarm has no shared event file."""

    def note_fault(self, node: int, fault: Fault) -> None:
        """Do nothing: remote nodes report their own faults."""

    def read_faults(self) -> dict[int, Fault]:
        return {}

    def signal(self, node: int, number: int) -> None:
        raise SessionError("a node's process can only be killed or paused from a monitor on its own machine")

    def keep_experiment(self, values: dict[str, Any]) -> None:
        file = home_directory() / _ATTACHED_EXPERIMENTS
        file.parent.mkdir(parents=True, exist_ok=True)
        append_experiment(file, values | {"swarm": self.name, "gateway_key": self._gateway_key})

    def kept_experiments(self) -> list[dict[str, Any]]:
        # For stored experiments: earlier releases wrote to the user's state directory even if TRADETUI_HOME was set.
        homes = dict.fromkeys((platformdirs.user_state_path("tradetui").resolve(), home_directory()))
        stored = (each for home in homes for each in read_experiments(home / _ATTACHED_EXPERIMENTS)[0])
        return list(filter(self._is_of_this_swarm, stored))

    def _is_of_this_swarm(self, experiment: dict[str, Any]) -> bool:
        key = experiment.get("gateway_key")  # missing in older experiments
        return bool(key == self._gateway_key if key else experiment.get("swarm") == self.name)

    def close(self) -> None:
        """Do nothing: `open` reserves nothing."""


def spread_members(roster: Roster) -> list[RosterEntry]:
    """Return the roster's nodes and gateways.

    If any has a non-loopback address, those on loopback are unused spares and are left out.
    """
    members = [each for each in roster if each.role not in MONITOR_ROLES and each.address]
    return [each for each in members if each.address and not is_loopback(each.address[0])] or members


def _addresses_of(host: str) -> set[str]:
    try:
        return {str(found[4][0]) for found in socket.getaddrinfo(host, None, type=socket.SOCK_DGRAM)}
    except OSError as error:
        raise SessionError(f"{host}: {error.strerror}") from error


def _text(entry: RosterEntry) -> str:
    return host_port(*entry.address) if entry.address is not None else ""


def append_experiment(path: Path, values: dict[str, Any]) -> None:
    """Append a finished experiment to a file of JSON lines. Raises OSError."""
    with path.open("ab+") as file:
        if file.tell():
            file.seek(-1, os.SEEK_END)
            if file.read(1) != b"\n":  # a full disk or a killed process cut the last line short
                file.write(b"\n")
        file.write(json.dumps(values).encode() + b"\n")
