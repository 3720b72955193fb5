"""A session says so if it runs its stored copy of an edited strategy."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.model.market.spec import Instruments
from core.session.settings import load_settings
from core.session.store import create_session
from core.session.store.edits import changed_strategy_notice


@pytest.mark.parametrize("name", ["idea.py", "levels.py"])
def test_the_notice_names_the_edited_file(tmp_path: Path, name: str) -> None:
    (tmp_path / "idea.py").write_text("import levels\n", encoding="utf-8")
    (tmp_path / "levels.py").write_text("STOP = 0.1\n", encoding="utf-8")
    settings = load_settings(strategy=str(tmp_path / "idea.py"))
    session = create_session(settings, tmp_path / "session", Instruments(("AAA",), 1.0, 1.0))
    assert changed_strategy_notice(session) == ""
    (tmp_path / name).write_text("STOP = 0.05\n", encoding="utf-8")
    assert changed_strategy_notice(session).startswith(f"{tmp_path / name} changed")
    (tmp_path / name).unlink()
    assert changed_strategy_notice(session) == ""
