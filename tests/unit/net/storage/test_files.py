"""A sync uses the strongest call that the system has."""

from __future__ import annotations

import errno
import fcntl
import os
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from core.orders.gateway.journal import OrderJournal
from net.storage.files import PRIVATE, create_secret, replace_file, sync_file, take_lock, try_lock_file


def _as_on_macos(monkeypatch: pytest.MonkeyPatch, failure: int = 0) -> list[str]:
    calls: list[str] = []

    def control(descriptor: int, command: int) -> None:
        calls.append("F_FULLFSYNC")
        if failure:
            raise OSError(failure, os.strerror(failure))

    monkeypatch.delattr(os, "fdatasync", raising=False)
    monkeypatch.setattr(os, "fsync", lambda descriptor: calls.append("fsync"))
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    return calls


@pytest.mark.parametrize(("failure", "expected"), [(0, ["F_FULLFSYNC"]), (errno.ENOTSUP, ["F_FULLFSYNC", "fsync"])])
def test_fsync_is_only_for_file_systems_without_a_full_sync(
    failure: int, expected: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    calls = _as_on_macos(monkeypatch, failure)
    sync_file(0, data_only=True)
    assert calls == expected


def test_a_failed_full_sync_is_not_hidden(monkeypatch: pytest.MonkeyPatch) -> None:
    _as_on_macos(monkeypatch, errno.EIO)
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        sync_file(0)


def test_the_order_journal_asks_sqlite_for_a_full_sync(tmp_path: Path) -> None:
    with closing(OrderJournal(tmp_path)) as journal:
        assert journal._db.execute("PRAGMA fullfsync").fetchone() == (1,)


def test_a_lock_file_has_one_holder_at_a_time(tmp_path: Path) -> None:
    with try_lock_file(tmp_path / "lock"):
        assert try_lock_file(tmp_path / "lock") is None
    try_lock_file(tmp_path / "lock").close()


def test_a_shared_lock_excludes_only_an_exclusive_one_and_a_limited_wait_ends(tmp_path: Path) -> None:
    with (tmp_path / "lock").open("w") as first, (tmp_path / "lock").open("w") as second:
        assert take_lock(first, shared=True)
        assert not take_lock(second, wait_s=0.002)
        assert take_lock(second, shared=True)


def test_a_file_is_replaced_with_its_mode_and_leaves_nothing_behind(tmp_path: Path) -> None:
    for data in (b"old", b"new"):
        replace_file(tmp_path / "file", data, mode=PRIVATE)
    assert [(each.read_bytes(), each.stat().st_mode & 0o777) for each in tmp_path.iterdir()] == [(b"new", 0o600)]


def test_the_first_secret_is_kept(tmp_path: Path) -> None:
    for data in (b"first", b"second"):
        create_secret(tmp_path / "key", data)
    assert [(each.read_bytes(), each.stat().st_mode & 0o777) for each in tmp_path.iterdir()] == [(b"first", 0o600)]


@pytest.mark.parametrize("write", [replace_file, create_secret])
def test_a_file_is_synced_before_it_gets_its_name_and_its_folder_afterwards(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, write: Callable[[Path, bytes], None]
) -> None:
    path = tmp_path / "file"
    syncs = []
    monkeypatch.setattr(
        "net.storage.files.sync_file", lambda descriptor: syncs.append((os.fstat(descriptor).st_ino, path.exists()))
    )
    write(path, b"data")
    assert syncs == [(path.stat().st_ino, False), (tmp_path.stat().st_ino, True)]
