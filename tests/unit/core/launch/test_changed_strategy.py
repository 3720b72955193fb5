"""A session says so if it runs its stored copy of an edited strategy, or links to an edited file."""

from __future__ import annotations

import asyncio
import os
import time
from pathlib import Path
from unittest.mock import Mock

import pytest

from core.launch import process
from core.launch.start import changed_strategy_notice
from core.market.spec import Instruments
from core.runtime.project.origin import changed_links_notice
from core.runtime.session import Session, create_session
from core.runtime.settings import load_settings
from tests.support.status import read_status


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


CONFIG = "API_SECRET = 'made-up-value'\nWEIGHT = 0.05\n"


@pytest.fixture
def linked(tmp_path: Path) -> Session:
    """Return a session that links to `config.py`."""
    (tmp_path / "idea.py").write_text("import config\n", encoding="utf-8")
    (tmp_path / "config.py").write_text(CONFIG, encoding="utf-8")
    settings = load_settings(strategy=str(tmp_path / "idea.py"))
    return create_session(settings, tmp_path / "session", Instruments(("AAA",), 1.0, 1.0))


def test_a_linked_file_is_reported_while_its_contents_differ(linked: Session, tmp_path: Path) -> None:
    config = tmp_path / "config.py"
    assert changed_links_notice(linked.directory) == ""
    config.write_text(CONFIG.replace("0.05", "0.20"), encoding="utf-8")
    notice = changed_links_notice(linked.directory)
    assert notice.startswith(f"{config} changed")
    assert asyncio.run(read_status(linked))["warnings"] == [notice]
    config.unlink()
    assert changed_links_notice(linked.directory) == notice
    config.write_text(CONFIG, encoding="utf-8")
    assert asyncio.run(read_status(linked))["warnings"] == []


def test_a_session_of_release_0_6_compares_the_times_of_link_and_file(linked: Session, tmp_path: Path) -> None:
    (linked.directory / "strategy-origin.json").write_text('{"in_place": []}', encoding="utf-8")
    assert changed_links_notice(linked.directory) == ""
    os.utime(tmp_path / "config.py", (time.time() + 5,) * 2)
    assert changed_links_notice(linked.directory).startswith(f"{tmp_path / 'config.py'} changed")


def test_a_node_that_restarts_alone_reports_the_linked_file(
    linked: Session, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(process, "_run", lambda *_: asyncio.sleep(0))
    monkeypatch.setattr(process, "write_plain_errors", lambda: None)
    monkeypatch.setattr(process, "FLIGHT_RECORDER", Mock())
    monkeypatch.setattr(os, "environ", dict(os.environ))
    (tmp_path / "config.py").write_text("WEIGHT = 0.2\n", encoding="utf-8")
    process.run_process("node-1", linked, owned=True)
    (event,), _ = linked.read_events()
    assert (event.source, event.text) == ("node-1", changed_links_notice(linked.directory))
