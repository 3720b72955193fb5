"""Lists this user's swarms from the index, the home directory's sessions and the process table."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path

from core.model.phase import RunState
from core.session.home import sessions_root, trusted_directories
from core.session.registry.account import Account
from core.session.registry.account_keys import same_account
from core.session.registry.index import Entry, carried_entry, describe, read_entries
from core.session.registry.processes import SwarmProcesses, directory_run_by, scan_processes
from core.session.store import Session
from core.session.store.presence import has_folder
from core.session.store.use import is_in_use


class Activity(Enum):
    RUNNING = auto()
    """A process of the swarm exists on this machine, even if it is frozen or its supervisor has died."""
    UNKNOWN = auto()
    """No process runs here, but the swarm has members on other hosts."""
    STOPPED = auto()


@dataclass(frozen=True, slots=True)
class KnownSwarm:
    """One of this user's sessions, at the moment of the listing."""

    session: Session
    account: Account | None
    """None for the embedded venue. For a session without an index entry, as of an earlier release, the fingerprint is
    that of the key which its `venue_keys` file holds today; it is empty if the key came from the environment."""
    symbols: tuple[str, ...]
    """The instruments as `plain_symbol` spells them; empty if they are unknown."""
    started_ns: int
    """Unix time of the last start; 0 if it is unknown."""
    activity: Activity
    has_folder: bool
    """False if the folder was deleted or moved, or its disk is not mounted."""
    processes: SwarmProcesses
    resumed_on: tuple[Account, ...] = ()
    """The accounts of the starts after the first, the last one last. Any of their keys may have been wrong."""

    def may_be_on(self, account: Account) -> bool:
        """Return whether the session may have traded on `account`, with any of that account's known keys."""
        if self.account is None:
            return False
        if (is_same := same_account(self.account, account)) is not None and self.account.venue == account.venue:
            return is_same
        return self.account.may_be_same(account) or any(same_account(each, account) for each in self.resumed_on)

    @property
    def is_ending(self) -> bool:
        """Whether the swarm is shutting down."""
        if not self.processes.supervisors:
            return bool(self.processes.members)  # Members stop when their supervisor dies.
        status = self.session.read_swarm()
        return status is not None and status.run_state in (RunState.STOPPING, RunState.STOPPED)

    @property
    def is_in_home(self) -> bool:
        return self.session.directory.parent == sessions_root()

    @property
    def name(self) -> str:
        """The SESSION argument that selects this swarm, quoted for a shell."""
        return self.session.argument


def known_swarms() -> list[KnownSwarm]:
    """Return all swarms, running or not, the most recently started first. Profiled programs are left out."""
    return sorted(_find(with_stopped=True), key=lambda swarm: swarm.started_ns, reverse=True)


def active_swarms() -> list[KnownSwarm]:
    """Return the swarms that are not known to be stopped, the most recently started first."""
    return sorted(_find(with_stopped=False), key=lambda swarm: swarm.started_ns, reverse=True)


def swarms_at_exchanges() -> list[KnownSwarm]:
    """Return the active swarms that trade at an outside venue, all of which a bare `tradetui kill` halts."""
    return [swarm for swarm in active_swarms() if swarm.account is not None]


def swarm_of(session: Session) -> KnownSwarm:
    """Return the swarm of a stored session, even if no index lists its folder, as after a move."""
    return next(each for each in _find(with_stopped=True, also=[session.directory]) if each.session == session)


def _find(*, with_stopped: bool, also: Iterable[Path] = ()) -> Iterator[KnownSwarm]:
    entries = {Path(entry.directory): entry for entry in read_entries()}
    scanned = scan_processes()
    directories = {*entries, *scanned, *also}
    with contextlib.suppress(OSError):
        for name in ("session.toml", "takeover.json", "request.json"):  # A bot may have lost any one of its files.
            directories.update(file.parent.resolve() for file in sessions_root().glob(f"*/{name}"))
    if with_stopped:  # Earlier releases kept no index.
        started = (each for each in trusted_directories() if os.path.isdir(each / "gateway"))
        directories.update(each for each in started if Session(each).was_created_here())
    for directory in sorted(directories, reverse=True):
        session = Session(directory)
        if os.path.exists(session.program_file):
            continue
        entry = entries.get(directory)
        started_ns, supervisor_pid = _last_start(session, entry)
        processes = _confirmed(scanned.get(directory), directory, supervisor_pid)
        activity = _activity(session, processes)
        is_stored = entry is not None or has_folder(session)
        if activity is Activity.STOPPED and not (with_stopped and is_stored):
            continue
        if entry is None or entry.is_replaced:
            entry = carried_entry(session) or describe(session, {}, started_ns)
        yield KnownSwarm(
            session=session,
            account=entry.account,
            symbols=entry.symbols,
            started_ns=max(started_ns, entry.started_ns),
            activity=activity,
            has_folder=has_folder(session),
            processes=processes,
            resumed_on=entry.resumed_on,
        )


def _last_start(session: Session, entry: Entry | None) -> tuple[int, int]:
    """Return the Unix time and the supervisor's process id of the last start; 0 for what is unknown."""
    with contextlib.suppress(OSError):
        if (status := session.read_swarm()) is not None:
            return status.started_ns, status.supervisor_pid
    if entry is None or entry.is_replaced:
        return 0, 0
    return entry.started_ns, entry.supervisor_pid


def _confirmed(scanned: SwarmProcesses | None, directory: Path, supervisor_pid: int) -> SwarmProcesses:
    """Return the swarm's processes. The stored id counts only if its command line fits, because ids are reused."""
    members = [] if scanned is None else scanned.members
    # An early supervisor waits for a folder that does not exist yet. In a container it may get its predecessor's id.
    is_early = scanned is not None and not members and not has_folder(Session(directory))
    if supervisor_pid and not is_early and directory_run_by(supervisor_pid) == directory:
        return SwarmProcesses([supervisor_pid], [pid for pid in members if pid != supervisor_pid])
    if scanned is not None and members:
        return scanned
    return SwarmProcesses()


def _activity(session: Session, processes: SwarmProcesses) -> Activity:
    if processes.supervisors or processes.members:
        return Activity.RUNNING
    if not has_folder(session):
        return Activity.STOPPED
    if is_in_use(session.directory):
        return Activity.RUNNING
    with contextlib.suppress(OSError):
        if not session.is_spread():
            return Activity.STOPPED
    return Activity.UNKNOWN
