"""Nodes end once there is a recorder, and it is ready once it hears them: nobody misses their last cycles."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.session.settings.editing import write_changes
from tests.support.processes.supervised import states_of, supervised
from tests.support.waiting import until


@pytest.mark.slow
def test_no_node_ends_before_a_recorder_that_is_being_started_hears_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    hears, ended = tmp_path / "hears", tmp_path / "ended"
    body = (
        f'case "$*" in *recorder*) until [ -e {hears} ]; do sleep 0.02; done; echo ready; exec cat;; esac\n'
        f"trap '[ -e {hears} ] && touch {ended}; exit 0' TERM; echo ready; read line"
    )
    session, supervisor = supervised(tmp_path, monkeypatch, body)

    async def work() -> None:
        session.want_nodes((*session.wanted_nodes(), 4))
        supervisor.look_again()
        await until(lambda: states_of(session, "node-4") == ["running"])
        supervisor._watch([child for child in supervisor._children if child.name == "recorder"])
        stopping = asyncio.create_task(supervisor._stop_children())
        await asyncio.sleep(0.2)
        assert states_of(session, "node-4") == ["running"]
        hears.touch()
        await stopping

    asyncio.run(work())
    assert ended.exists()


@pytest.mark.slow
def test_the_supervisor_reports_a_recorder_that_cannot_run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    seen = tmp_path / "seen"
    session, supervisor = supervised(tmp_path, monkeypatch, "exit 78")
    write_changes(session.settings_file, {"on_alert": f"tee {seen}"})

    async def work() -> None:
        supervisor._watch([child for child in supervisor._children if child.name == "recorder"])
        await until(lambda: seen.exists() and "sends no further alerts" in seen.read_text(encoding="utf-8"))
        await supervisor._stop_children()

    asyncio.run(work())
