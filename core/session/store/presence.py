"""Notices that a session's folder has been deleted, moved or replaced."""

from __future__ import annotations

import errno
import os
from typing import Final

from core.session.store.directory import Session

_MISSING: Final = (errno.ENOENT, errno.ENOTDIR, errno.ESTALE)


def has_folder(session: Session) -> bool:
    """Return whether the session's files exist. The directory alone proves nothing, since a member may recreate it."""
    return os.path.exists(session.settings_file) or os.path.exists(session.roster_file)


class FolderWatch:
    """Remembers the folder in which a process started. `in_use` keeps that folder open, so its inode is not reused."""

    def __init__(self, session: Session) -> None:
        self._session = session
        self._original = session.directory.stat() if has_folder(session) else None

    def is_lost(self) -> bool:
        if self._original is None:
            return False
        try:
            is_same = os.path.samestat(self._original, self._session.directory.stat())
        except OSError as error:
            return error.errno in _MISSING
        return not (is_same and has_folder(self._session))
