"""`tradetui admit`: reads a host's request to join, has the operator confirm it, and makes the host a member."""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import re
import sys
from pathlib import Path
from typing import Final

from rich.console import Console

from core.commands.hosts.admitting import admit
from core.commands.hosts.common import check_fingerprint, say
from core.commands.hosts.revoke import advise_after_revoking
from core.commands.session_argument import running_session
from core.session.hosts.admission import member_text
from core.session.hosts.invitation import fingerprint
from core.session.hosts.request import PREFIX, JoinRequest, decode_request
from core.session.settings import ConfigError

_LINE_CHARACTERS_MAX: Final = 4_096
_LINES_MAX: Final = 1_000
"""Most lines to search for a join request, which may follow a login banner."""


def run_admit(arguments: argparse.Namespace, console: Console) -> int:
    wanted = _read_request(arguments.request)
    session = running_session(arguments.session)
    if not isinstance(wanted, str):
        _confirm(wanted, arguments)
    entry = asyncio.run(admit(session, wanted, arguments.replace, arguments.wait, say))
    revoked = f"; revoked {arguments.replace}" if arguments.replace else ""
    console.print(f"admitted {member_text(entry)}{revoked}")
    advise_after_revoking(session, arguments.replace)
    return 0


def _read_request(source: str) -> JoinRequest | str:
    """Read a join request from `source`: the request itself, a file, or `-` for standard input.

    Any other `source` is taken to be a member's name, and is returned unchanged.
    """
    if source.startswith(PREFIX):
        return decode_request(source)
    if source != "-" and "/" not in source and not Path(source).is_file():
        return source
    # Read line by line, because the command that printed the request may keep running.
    with contextlib.nullcontext(sys.stdin.buffer) if source == "-" else open(source, "rb") as file:
        for _ in range(_LINES_MAX):
            line = file.readline(_LINE_CHARACTERS_MAX).decode(errors="replace")
            if found := re.search(rf"{PREFIX}[\w=-]*", line):  # A banner may lack its final newline.
                return decode_request(found[0])
    place = "standard input" if source == "-" else source
    raise ConfigError(f"{place} holds no request to join; `tradetui join --role ROLE` prints one if it succeeds")


def _confirm(request: JoinRequest, arguments: argparse.Namespace) -> None:
    """Require the operator's confirmation, by flag or at a prompt, because the joining host chose its own role."""
    what = f"{request.role} at {request.address[:300]}" if request.address else request.role
    say(f"request fingerprint {fingerprint(request.digest)} ({what})")
    check_fingerprint("request", request.digest, arguments.fingerprint)
    if arguments.role not in (None, request.role):
        raise ConfigError(f"the host asks for the role {request.role}, not {arguments.role}; nothing was changed")
    if arguments.role or arguments.fingerprint:
        return
    try:
        with open("/dev/tty", encoding="utf-8") as terminal:
            say(f"Admit this {request.role}? Type yes if the host shows the same fingerprint.")
            answer = terminal.readline()
    except OSError:
        raise ConfigError("there is no terminal to confirm the request on; add --role or --fingerprint") from None
    if answer.strip().lower() not in ("y", "yes"):
        raise ConfigError("the request was not confirmed; nothing was changed")
