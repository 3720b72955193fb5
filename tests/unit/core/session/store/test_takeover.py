"""Ownership passes between sessions exactly once, wherever the takeover is interrupted."""

from __future__ import annotations

import contextlib
import itertools
import shutil
from pathlib import Path

import pytest

from core.session.store import Session, SessionError
from core.session.store.takeover import HANDED_OVER, Cession, Takeover, commit, must_own_positions, pending
from core.session.store.use import in_use


class CrashError(Exception):
    pass


def stored(directory: Path) -> Session:
    directory.mkdir()
    session = Session(directory)
    session.settings_file.touch()
    return session


def take_over(successor: Session, *earlier: Session, token: str = "first") -> None:
    with pending(successor):
        successor.settings_file.touch()
    cessions = [Cession(each, ("AAAUSDT",), positions={}, active_ns=0) for each in earlier]
    commit(successor, Takeover(token=token, directory=str(successor.directory)), cessions)


def owners(*sessions: Session) -> str:
    names = ""
    for session in sessions:
        with contextlib.suppress(SessionError):
            must_own_positions(session)
            if session.settings_file.exists():
                names += session.directory.name
    return names


def crash_after(renames: int, successor: Session, *earlier: Session) -> None:
    """Interrupt a takeover, each of whose steps takes effect by a rename."""
    count = itertools.count()
    rename = Path.replace

    def rename_or_crash(path: Path, target: Path) -> Path:
        if next(count) == renames:
            raise CrashError
        return rename(path, target)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Path, "replace", rename_or_crash)
        with pytest.raises(CrashError):
            take_over(successor, *earlier)


@pytest.mark.parametrize(("renames", "expected"), list(enumerate(["ab"] * 5 + ["c"] * 2)))
def test_a_crash_leaves_either_the_old_owners_or_the_new_one(tmp_path: Path, renames: int, expected: str) -> None:
    earlier = [stored(tmp_path / name) for name in "ab"]
    successor = Session(tmp_path / "c")
    crash_after(renames, successor, *earlier)
    assert owners(*earlier, successor) == expected


def test_another_session_in_the_same_folder_does_not_revive_a_void_claim(tmp_path: Path) -> None:
    earlier = stored(tmp_path / "a")
    successor = Session(tmp_path / "b")
    crash_after(3, successor, earlier)
    shutil.rmtree(successor.directory)
    take_over(successor, token="second")
    assert owners(earlier) == "a"


def test_deleting_the_successor_gives_nothing_back(tmp_path: Path) -> None:
    earlier = stored(tmp_path / "a")
    take_over(Session(tmp_path / "b"), earlier)
    shutil.rmtree(tmp_path / "b")
    assert owners(earlier) == ""


def test_a_session_that_runs_or_ran_meanwhile_keeps_its_positions(tmp_path: Path) -> None:
    earlier = stored(tmp_path / "a")
    with in_use(earlier.directory), pytest.raises(SessionError, match="started meanwhile"):
        take_over(Session(tmp_path / "b"), earlier)
    (earlier.folder("node-0") / "log").touch()
    with pytest.raises(SessionError, match="started meanwhile"):
        take_over(Session(tmp_path / "c"), earlier)
    assert owners(earlier, Session(tmp_path / "b"), Session(tmp_path / "c")) == "a"


def test_damaged_claims_keep_a_session_from_trading(tmp_path: Path) -> None:
    earlier = stored(tmp_path / "a")
    (earlier.directory / HANDED_OVER).write_bytes(b'{"claims": [')
    assert owners(earlier) == ""
