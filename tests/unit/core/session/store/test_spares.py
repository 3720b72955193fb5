"""The files that a session has only once are restored from their spare copies."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest

from core.session.store import Session
from core.session.store.spares import keep_spares, restore_files
from tests.support.sessions.bots import bot_session

DAMAGES: dict[str, Callable[[bytes], bytes | None]] = {
    "missing": lambda content: None,
    "empty": lambda content: b"",
    "cut": lambda content: content[: len(content) // 2],
    "cut after a line": lambda content: content[: content.rfind(b"\n", 0, len(content) // 2) + 1],
    "zeros": lambda content: bytes(len(content)),
}


@pytest.fixture
def session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Session:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    made = bot_session("bot", market="binance:AAAUSDT", market_address="http://127.0.0.1:9")
    (made.folder("market") / "history.npy").write_bytes(b"bars" * 10)
    keep_spares(made)
    return made


def test_every_kind_of_damage_is_repaired_and_never_reaches_the_spare(session: Session) -> None:
    for name in ("session.toml", "roster.toml", "instruments.json", "request.json", "market/history.npy"):
        file = session.directory / name
        original = file.read_bytes()
        for kind, damage in DAMAGES.items():
            file.unlink()
            if (content := damage(original)) is not None:
                file.write_bytes(content)
            keep_spares(session)
            assert len(restore_files(session)) == 1, (name, kind)
            assert file.read_bytes() == original, (name, kind)


def test_an_edit_stays_and_a_damaged_spare_is_renewed(session: Session) -> None:
    edited = b"# edited\n" + session.settings_file.read_bytes()
    session.settings_file.write_bytes(edited)
    spare = session.directory / "spare" / "roster.toml"
    spare.write_bytes(spare.read_bytes()[:100])
    assert restore_files(session) == []
    keep_spares(session)
    assert spare.read_bytes() == session.roster_file.read_bytes()
    session.settings_file.unlink()
    restore_files(session)
    assert session.settings_file.read_bytes() == edited
