"""`tradetui invite`: writes the invitation from which hosts join, and with `--found` founds the swarm."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import functools
import os
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from rich.console import Console

from core.commands.hosts.common import say
from core.commands.hosts.founding import found, invite
from core.commands.session_argument import running_session
from core.session.hosts.admission import QUIET_S
from core.session.hosts.invitation import Invitation, fingerprint
from core.session.hosts.strategy_files import FOLDER
from core.session.project.manifest import read_manifest
from core.session.project.origin import read_origin
from core.session.settings import URL_SETTINGS, ConfigError
from core.session.store import Session
from net.storage.files import PRIVATE
from net.transport.roster.follower import fetch_changes


def run_invite(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.output is None and sys.stdout.isatty():
        raise ConfigError("an invitation is a binary file; pipe it to `tradetui join -`, or add --output FILE")
    session = running_session(arguments.session)
    if arguments.found:
        found(session)
    elif session.roster_file.exists():
        asyncio.run(fetch_changes(session.roster_chain(), QUIET_S))
    invitation, data, seal = invite(session)
    say(f"invitation fingerprint {fingerprint(seal.digest)} (swarm {invitation.swarm})")
    for text in _remarks(session, invitation):
        say(text)
    with _opened(arguments.output) as output:
        output.write(data)
        output.flush()
    return 0


def _remarks(session: Session, invitation: Invitation) -> Iterator[str]:
    """Yield what the invitation reveals, and what each host needs besides it."""
    addresses = [name for name in URL_SETTINGS if "://" in str(invitation.settings.get(name, ""))]
    settings = f"the settings (including {', '.join(addresses)})" if addresses else "the settings"
    revealed = [settings, *(path for path in invitation.files if path.startswith("inputs/"))]
    yield f"keep the invitation private: whoever has it can read {', '.join(revealed)}"
    if invitation.strategy:
        yield f"each node's host needs its own copy of the strategy's files: {', '.join(invitation.strategy)}"
    manifest = read_manifest(session.directory / FOLDER)
    for name in manifest.linked if manifest else ():
        yield f"each node's host needs its own {FOLDER}/{name}; put it into the session after the last `join`"
    for path in read_origin(session.directory).in_place:
        yield f"the strategy uses {path} in place; each node's host needs its own"
    for name, each in invitation.inputs.items():
        if not each.is_included:
            yield f"`{name}` is too large for an invitation; copy {each.name} to each host"


@contextlib.contextmanager
def _opened(path: Path | None) -> Iterator[BinaryIO]:
    """Yield the file `path`, or else standard output. It is written in place, because it may be a pipe or a device."""
    opener = functools.partial(os.open, mode=PRIVATE)
    with contextlib.nullcontext(sys.stdout.buffer) if path is None else open(path, "wb", opener=opener) as output:
        _restrict_to_owner(output)
        yield output


def _restrict_to_owner(output: BinaryIO) -> None:
    """Restrict a file that already existed, or that the shell has created for `invite > FILE`."""
    try:
        if stat.S_ISREG(os.fstat(output.fileno()).st_mode):
            os.fchmod(output.fileno(), PRIVATE)
    except OSError as error:
        say(f"other users may be able to read the invitation, because its permissions cannot be set: {error}")
