"""The event file of a session: what is damaged costs one line, and a full file rotates."""

from __future__ import annotations

from pathlib import Path

import pytest

from core.model.records import Severity
from core.session.store import Session
from core.session.store import directory as session_module


def test_a_torn_line_of_the_events_costs_that_line_alone(tmp_path: Path) -> None:
    session = Session(tmp_path)
    session.add_event(Severity.INFO, "monitor", "before")
    with session.events_file.open("ab") as file:
        file.write(b'{"time_ns": 1, "seve')
    session.add_event(Severity.INFO, "monitor", "lost with it")
    session.add_event(Severity.INFO, "monitor", "after")
    events, offset = session.read_events()
    assert [event.text for event in events] == ["before", "after"]
    assert session.read_events(offset) == ([], offset)


@pytest.mark.parametrize("read_every", [1, 7, 40])
def test_a_reader_misses_no_event_when_the_file_rotates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, read_every: int
) -> None:
    monkeypatch.setattr(session_module, "EVENTS_BYTES_MAX", 1_000)
    session = Session(tmp_path)
    seen, offset = [], 0
    for number in range(281):
        session.add_event(Severity.INFO, "supervisor", f"event {number}")
        if number % read_every == 0:
            events, offset = session.read_events(offset)
            seen += events
    assert [event.text for event in seen if event.source == "supervisor"] == [f"event {n}" for n in range(281)]
    assert session.read_events()[0][0].text.startswith("events.jsonl reached 0.001 MB: earlier lines are in")
    assert len(list(tmp_path.iterdir())) == 10
    assert max(path.stat().st_size for path in tmp_path.iterdir()) < 1_200
