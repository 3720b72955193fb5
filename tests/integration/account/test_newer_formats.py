"""Files that carry money state their format, and those of a newer release are never taken for damaged or missing."""

from __future__ import annotations

import asyncio
import json
import shutil
from pathlib import Path

import pytest

from core.commands.launch.process import needs_repair
from core.model.errors import NewerFormatError
from core.observe.ledger.chain import FOLDER, read_ledger
from core.session.home import sessions_root
from core.session.store import Session
from core.session.store.takeover import HANDED_OVER, TAKEOVER, read_handed_over
from core.session.store.versions import NEWEST_FORMAT
from net.storage.compressed import read_compressed, write_compressed
from tests.support.command_line import said
from tests.support.sessions.stored import stored_account, unpack

pytestmark = pytest.mark.slow

NEWER = json.dumps({"format": NEWEST_FORMAT + 1, "claims": 1, "sessions": 1, "token": 1}).encode()
"""No type of this release has this shape."""
REFUSAL = "was written by a newer release of tradetui"


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def make_newer(session: Session, name: str) -> None:
    if name == FOLDER:
        write_compressed(session.directory / FOLDER / "0000.json.zst", NEWER)
    else:
        (session.directory / name).write_bytes(NEWER)


@pytest.mark.parametrize(
    ("name", "commands"),
    [
        (TAKEOVER, "pnl report verify export start attach"),
        (HANDED_OVER, "pnl report verify export start attach"),
        (FOLDER, "pnl report"),
    ],
)
def test_every_command_that_reads_a_newer_file_is_refused(name, commands, tmp_path, capsys, monkeypatch) -> None:
    monkeypatch.setattr("tui.cli.commands.must_have_terminal", lambda: None)
    monkeypatch.delattr("core.commands.launch.start.subprocess")
    session = unpack("0.7-chain", tmp_path)
    make_newer(session, name)
    for command in commands.split():
        target = [str(tmp_path / "export")] if command == "export" else []
        code, _, errors = said(capsys, monkeypatch, command, str(session.directory), *target)
        assert (code, f"{session.directory / name} {REFUSAL}" in errors) == (2, True), (command, errors)
        assert "upgrade tradetui" in errors
        assert "damaged" not in errors


def test_no_ledger_is_built_without_a_newer_predecessor(tmp_path, capsys, monkeypatch) -> None:
    session = unpack("0.7-chain", tmp_path)
    sessions_root().mkdir(exist_ok=True)
    first = Session((tmp_path / "first").rename(sessions_root() / "first"))
    make_newer(first, HANDED_OVER)
    with pytest.raises(NewerFormatError) as refusal:
        read_ledger(session)
    assert needs_repair(refusal.value), "systemd would restart a member for ever"
    assert not (session.directory / FOLDER).exists()

    code, listing, errors = said(capsys, monkeypatch, "sessions")
    assert (code, "first" in listing, REFUSAL in errors) == (0, True, True)
    code, _, errors = said(capsys, monkeypatch, "sessions", "remove", "--force", "first")
    assert (code, REFUSAL in errors, first.directory.exists()) == (2, True, True)


@pytest.mark.virtual
def test_a_takeover_refuses_newer_files_and_states_the_format_of_its_own(tmp_path: Path) -> None:
    async def take_over() -> tuple[Session, Session]:
        async with stored_account("1.0-stop", tmp_path) as (account, stored):
            takeover = (stored.directory / TAKEOVER).read_bytes()
            assert "format" not in json.loads(takeover)
            for name in (TAKEOVER, HANDED_OVER, FOLDER):
                make_newer(stored, name)
                with pytest.raises(NewerFormatError, match=f"{name} {REFUSAL}"):
                    await account.create()
                (stored.directory / TAKEOVER).write_bytes(takeover)
                (stored.directory / HANDED_OVER).unlink(missing_ok=True)
                shutil.rmtree(stored.directory / "spare")
            assert not list(tmp_path.glob("session-*"))
            (stored.directory / FOLDER).rename(tmp_path / "newer ledger")
            return stored, await account.create()

    stored, successor = asyncio.run(take_over())
    assert read_handed_over(stored).claims
    (ledger,) = (successor.directory / FOLDER).iterdir()
    records = (successor.directory / TAKEOVER, stored.directory / HANDED_OVER)
    for content in (read_compressed(ledger), *map(Path.read_bytes, records)):
        assert json.loads(content)["format"] == NEWEST_FORMAT
