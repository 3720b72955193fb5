"""JSON results and HTTP responses keep every field that the last release had, with its type."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.released.interface import read
from tests.released.outputs import RECORDERS, SNAPSHOT, shape, shape_breaks

ACCEPTED: tuple[str, ...] = ()
"""Deliberate differences, by their endings. CHANGELOG.md lists each."""
MARKS = {
    "program": pytest.mark.slow,
    "without a swarm": pytest.mark.slow,
    "experiment": [
        pytest.mark.swarm,
        pytest.mark.virtual,
        pytest.mark.real,
        pytest.mark.events_max(45_000, "an experiment runs its swarm without a pace"),
    ],
}


@pytest.mark.parametrize("part", [pytest.param(part, marks=MARKS.get(part, pytest.mark.swarm)) for part in RECORDERS])
def test_results_and_http_responses_keep_their_fields(part: str, tmp_path: Path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)  # A virtual process has no working directory of its own.
    outputs = RECORDERS[part](tmp_path)
    released = read(SNAPSHOT)
    breaks = [found for name, output in outputs.items() for found in shape_breaks(released[name], shape(output), name)]
    unexpected = [each for each in breaks if not each.endswith(ACCEPTED)]
    assert not unexpected, "\n".join(unexpected)


@pytest.mark.parametrize(
    ("current", "expected"),
    [
        ({"spans": [{"name": "vote", "ms": 2.5, "calls": 1}], "new": True}, []),
        ({"spans": [{"name": "vote", "ms": None}]}, []),
        ({"spans": [{"name": "vote"}]}, ["run.spans[].ms: removed"]),
        ({"spans": [{"name": "vote", "ms": "2"}]}, ["run.spans[].ms: type changed"]),
        ({"spans": {"vote": 2}}, ["run.spans: type changed"]),
        ({}, ["run.spans: removed"]),
    ],
)
def test_only_additions_to_json_pass(current: dict[str, Any], expected: list[str]) -> None:
    assert list(shape_breaks(shape({"spans": [{"name": "vote", "ms": 2}]}), shape(current), "run")) == expected
