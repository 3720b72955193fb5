"""Downloads members' records into a local cache. Only pages that differ from the cache cross the network."""

from __future__ import annotations

import asyncio
import os
import shutil
import zlib
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import msgspec

from core.model.messages import Control
from core.observe.client.remote.contacts import Contact
from core.session.hosts.records import PAGE_BYTES, PAGES_MAX, Part, is_in_part, page_digest
from core.session.store import SessionError
from net.bounded import shorten

RESPONSE_S: Final = 30.0
ROLE_OF: Final = {
    Part.VENUE: "gateway",
    Part.LOG: "node",
    Part.JOURNAL: "gateway",
    Part.RECORDING: "recorder",
    Part.PRICES: "recorder",
}


@dataclass(slots=True)
class Download:
    """The files to download from one member, and the local folder that receives them."""

    contact: Contact
    folder: Path
    sizes: dict[str, int] = field(default_factory=dict)
    """Size in bytes of each file, keyed by its path within `folder`."""
    problem: str = ""
    """Why the files are missing or incomplete; empty if they are complete."""


class _Listing(msgspec.Struct):
    files: dict[str, int]


class _Page(msgspec.Struct):
    page: int
    data: bytes | None


async def download(
    contacts: Sequence[Contact], parts: Collection[Part], cache: Path, on_size: Callable[[int], None]
) -> list[Download]:
    """Download the given `parts` of a session's records from the members into the folder `cache`.

    `on_size` receives the total number of bytes before the transfer starts. Raises OSError if the cache cannot be
    written.
    """
    roles = {ROLE_OF[part] for part in parts}
    # Named by key: a replaced member shares nothing with its successor.
    folders = {each.entry.id: cache / each.entry.public_key.hex()[:16] for each in contacts}
    for stale in set(cache.iterdir()) - set(folders.values()):
        shutil.rmtree(stale)
    found = [Download(each, folders[each.entry.id], problem=each.problem) for each in contacts if each.role in roles]
    for part in Part:
        if part in parts:
            await asyncio.gather(*(_list(each, part) for each in found if each.contact.role == ROLE_OF[part]))
    recorders = [each for each in found if each.contact.role == "recorder" and not each.problem]
    longest = max(recorders, key=lambda each: sum(each.sizes.values()), default=None)
    if longest is not None:  # recorders hold the same data, so take the longest recording
        found = [each for each in found if each.contact.role != "recorder" or each is longest]
    on_size(sum(sum(each.sizes.values()) for each in found))
    await asyncio.gather(*map(_copy, found))
    return found


async def _list(download: Download, part: Part) -> None:
    if download.problem:
        return
    try:
        reply = await download.contact.ask(Control.FILES, {"part": part.value}, RESPONSE_S)
        for name, size in msgspec.convert(reply, _Listing).files.items():
            if size < 0 or not is_in_part(name, part, download.contact.entry.name):
                raise SessionError(f"it offered the unexpected file {shorten(name)!r}")
            download.sizes[name] = size
    except (SessionError, msgspec.ValidationError) as error:
        download.problem = str(error)


async def _copy(download: Download) -> None:
    if download.problem:
        return
    folder, sizes = download.folder, download.sizes
    folder.mkdir(mode=0o700, exist_ok=True)
    tops = {name.partition("/")[0].partition(".")[0] for name in sizes}
    cached = 0
    for path in [path for path in folder.rglob("*") if path.is_file()]:
        name = path.relative_to(folder).as_posix()
        if name in sizes:
            cached += min(sizes[name], path.stat().st_blocks * 512)
        elif name.partition("/")[0].partition(".")[0] in tops:  # the member no longer has it
            path.unlink()
    if (needed := sum(sizes.values()) - cached) > shutil.disk_usage(folder).free:
        download.problem = f"its records need {needed / 1e6:,.0f} MB, which is more than is free in {folder.parent}"
        return
    try:
        for name, size in sizes.items():
            await _copy_file(download.contact, name, size, folder / name)
    except (SessionError, msgspec.ValidationError, zlib.error) as error:
        download.problem = f"the download was interrupted ({error}); run the command again to continue it"


async def _copy_file(contact: Contact, name: str, size: int, path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    pages, page, window = -(-size // PAGE_BYTES), 0, 1
    with path.open("r+b", buffering=0) as file:
        file.truncate(size)  # new pages are zeros, so the unused room at the end of a log needs no transfer
        while page < pages:
            compared = range(page, min(pages, page + window))
            digests = [page_digest(os.pread(file.fileno(), PAGE_BYTES, each * PAGE_BYTES)) for each in compared]
            request = {"name": name, "page": page, "digests": digests}
            reply = msgspec.convert(await contact.ask(Control.READ, request, RESPONSE_S), _Page)
            if reply.data is None:
                page, window = compared.stop, min(4 * window, PAGES_MAX)
                continue
            data = zlib.decompressobj().decompress(reply.data, PAGE_BYTES + 1)
            if reply.page not in compared or len(data) != min(PAGE_BYTES, size - reply.page * PAGE_BYTES):
                raise SessionError(f"{name} changed while it was read")
            if os.pwrite(file.fileno(), data, reply.page * PAGE_BYTES) < len(data):
                raise OSError(f"{path} cannot be written: the disk is full")
            page, window = reply.page + 1, 1
