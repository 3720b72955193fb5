"""Follows a bot from one of its sessions to its newest, for whatever names a session and outlasts an edit."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from core.model.errors import NewerFormatError, SessionError
from core.session.home import sessions_root
from core.session.store.directory import Session, read_if_intact
from core.session.store.takeover import Cession, Claim, read_handed_over, read_takeover
from net.storage.files import replace_file

_FILE: Final = "earlier-sessions.json"


def chain_from(session: Session) -> list[Session]:
    """Return `session` and the later sessions of its bot, the newest last. Raises SessionError for a damaged claim.

    If several sessions took over different symbols, the first of them continues the bot. Any folder but the newest may
    have been deleted. Without the newest, the chain ends with a session that cannot trade.
    """
    chain = [session]
    while (successor := _successor(chain[-1])) is not None and successor not in chain:
        chain.append(successor)
    return chain


def record_lineage(session: Session, cessions: Sequence[Cession]) -> None:
    """Store which folders a pending session will continue, because their claims vanish with them. Raises OSError."""
    continued = [each.session for each in cessions if not read_handed_over(each.session).claims]
    folders = [folder for each in continued for folder in (*_earlier_folders(each), str(each.directory))]
    # Unlike msgspec, `json` can store a path that is not valid UTF-8.
    replace_file(session.directory / _FILE, json.dumps(folders).encode())


def leads_to(earlier: Session, session: Session) -> bool:
    """Return whether `session` is `earlier` or continues it. Another bot's damaged files are no error here."""
    with contextlib.suppress(SessionError, NewerFormatError, OSError):
        return session in chain_from(earlier)
    return False


def _successor(earlier: Session) -> Session | None:
    claims = read_handed_over(earlier).claims
    if not claims and earlier.settings_file.exists():
        return None
    if claims and (claimant := _claimant(claims[0], earlier)) is not None:
        return claimant
    for folder in (earlier.directory.parent, sessions_root()):
        for file in sorted(folder.glob(f"*/{_FILE}")):
            later = Session(file.parent.resolve())
            if str(earlier.directory) in _earlier_folders(later) and read_takeover(later) is not None:
                return later
    return None


def _earlier_folders(session: Session) -> list[str]:
    return read_if_intact(session.directory / _FILE, list[str]) or []  # Release 1.0 wrote no such file.


def _claimant(claim: Claim, earlier: Session) -> Session | None:
    """Return the session that made the claim. One beside `earlier` comes first, because both may have been copied."""
    stated = Path(claim.successor)
    for directory in (earlier.directory.parent / stated.name, stated):
        session = Session(directory.resolve())
        takeover = read_takeover(session)
        if takeover is not None and takeover.token == claim.token:
            return session
    return None
