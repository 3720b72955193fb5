"""Gathers the records of a swarm on several hosts into one session folder, for `verify`, `pnl`, `report` and `export`.

Downloads are cached in the session's `fetched/` folder. The gathered folder consists of links to the files of the
members that responded, and otherwise to this host's own files, so a stale cached file is never mistaken for a current
one.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import os
import tempfile
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rich.console import Console
from rich.text import Text

from core.model.errors import SessionError
from core.model.text.plain_text import plain
from core.session.hosts.records import Part
from core.session.process.consoles import remarks
from core.session.process.waiting import wait_until
from core.session.store import Session
from core.session.store.use import in_use
from core.session.trust import untrusted_actions
from net.storage.files import take_lock

if TYPE_CHECKING:
    from core.observe.client.remote.download import Download

CACHE_FOLDER: Final = "fetched"
RECORDING: Final = "recording.duckdb"
PAST_CYCLES_S: Final = 10.0
ROUNDS_MAX: Final = 3
"""Most download rounds. A round is repeated if a download was interrupted or a member connected late."""


@dataclass(frozen=True, slots=True)
class Gathered:
    """The records of a session that could be gathered, and a description of the missing ones."""

    session: Session
    missing: tuple[str, ...] = ()
    """One sentence for each member whose records are not included."""
    last_step: int | None = None
    """The last market step that the nodes have traded; None if the nodes did not report it."""

    def warn(self, console: Console) -> None:
        for text in self.missing:
            remarks(console).print(Text(plain(f"not included: {text}"), "yellow"))


@contextlib.contextmanager
def gathered(session: Session, parts: Collection[Part], console: Console, *, local: bool = False) -> Iterator[Gathered]:
    """Yield the session's records. For a swarm on several hosts, download `parts` from its members, unless `local`.

    Raises SessionError if no member can be contacted and this host has no records of its own.
    """
    with contextlib.ExitStack() as stack:
        found = Gathered(session)
        try:
            if not local and session.is_spread():
                found = stack.enter_context(_from_members(session, parts, console))
        except SessionError as error:
            if not any(_own_records(session)):
                raise
            found = _without_members(session, error)
        try:
            yield found
        except SessionError as error:
            if not found.missing:
                raise
            raise SessionError(f"{error}. Not included: {'; '.join(found.missing)}") from None


@contextlib.contextmanager
def _from_members(session: Session, parts: Collection[Part], console: Console) -> Iterator[Gathered]:
    from core.observe.client.connection_keys import take_seat

    if untrusted_actions(session):
        raise SessionError(
            f"{session.directory} is not a trusted session, so its members were not contacted; confirm it once with "
            "`tradetui attach`, or move it below $TRADETUI_HOME"
        )
    # Fail before writing anything if this host has no key.
    take_seat(session, read_only=True, is_remote=True)[1].close()
    cache = session.folder(CACHE_FOLDER)
    with (cache / "lock").open("w", encoding="utf-8") as lock, tempfile.TemporaryDirectory(dir=cache) as scratch:
        if not take_lock(lock):
            remarks(console).print(f"waiting for another command that uses {cache}", style="dim")
            take_lock(lock, wait_s=math.inf)
        found = asyncio.run(_gather(session, Session(Path(scratch, session.directory.name)), parts, console))
        with in_use(found.session.directory):  # Makes `verify` allow for orders in flight.
            yield found


def _own_records(session: Session) -> Iterator[Path]:
    for pattern in ("node-*/log", "gateway*/orders.sqlite", RECORDING):
        yield from session.directory.glob(pattern)


def _without_members(session: Session, error: Exception) -> Gathered:
    from core.observe.client.place import spread_members

    here = {path.parent.name for path in _own_records(session)}
    names = ", ".join(each.name for each in spread_members(session.roster()) if each.name not in here)
    return Gathered(session, (f"the records of {names}: {error}",) if names else ())


async def _gather(session: Session, view: Session, parts: Collection[Part], console: Console) -> Gathered:
    from core.observe.client.client import linked
    from core.observe.client.remote.contacts import contact_members
    from core.observe.client.remote.download import download
    from core.observe.recorder.process import CYCLES_KEPT, complete_recording

    def announce(size_bytes: int) -> None:
        remarks(console).print(f"fetching up to {size_bytes / 1e6:,.1f} MB from the members", style="dim")

    wants_cycles = Part.RECORDING in parts
    async with linked(
        session, read_only=True, past_cycles=wants_cycles, keep_cycles=CYCLES_KEPT, push_interval_s=1.0
    ) as link:
        # Each round takes new snapshots of all members, because the snapshots must be taken in order. Cached pages make
        # a repeated round cheap.
        for _ in range(ROUNDS_MAX):
            contacts = await contact_members(link)
            results = link.snapshot().results
            downloads = await download(contacts, parts, session.folder(f"{CACHE_FOLDER}/members"), announce)
            failed = [each.contact for each in downloads if each.problem]
            if not any(not each.problem or link.is_linked(each.entry.id) for each in failed):
                break
        _link_files(session, view.directory, downloads)
        missing = [f"the records of {each.contact.entry.name}: {each.problem}" for each in downloads if each.problem]
        if wants_cycles and not (view.directory / RECORDING).exists():
            newest = link.snapshot().cycles_total
            await wait_until(lambda: link.cycles and link.cycles[-1].cycle >= newest, PAST_CYCLES_S)
            await link.trace_slow_cycles().catch_up()
            complete_recording(view, link.snapshot(), session.settings().recording_mb_max or 1_000)
            missing.append(f"a recorder's recording; the {len(link.cycles):,} cycles that the nodes keep were used")
    return Gathered(view, tuple(missing), results.step if results is not None and results.step >= 0 else None)


def _link_files(session: Session, view: Path, downloads: list[Download]) -> None:
    # machine.json describes this host, not those that trade.
    sources = {
        path.name: path for path in session.directory.iterdir() if path.name not in (CACHE_FOLDER, "machine.json")
    }
    for each in downloads:
        if not each.problem:
            sources |= {top: each.folder / top for top in {name.partition("/")[0] for name in each.sizes}}
    view.mkdir()
    for name, source in sources.items():
        # Hard-link the recording, because DuckDB and `export` look for other files next to its resolved path.
        (os.link if name.startswith(RECORDING) and source.is_file() else os.symlink)(source, view / name)
