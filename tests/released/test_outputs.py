"""JSON results and HTTP responses keep every field that a release had, with its type."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from tests.released.interface import read
from tests.released.outputs import LONG, command_outputs, session_outputs, shape, shape_breaks


def breaks(outputs: dict[str, Any]) -> list[str]:
    snapshots = sorted(Path(__file__).parent.glob("*-outputs.json.xz"))
    assert len(snapshots) >= 2
    return [
        f"{path.name}: {found}"
        for path in snapshots
        for name, output in outputs.items()
        for found in shape_breaks(read(path).get(name), shape(output), name)
    ]


@pytest.mark.swarm
def test_http_responses_and_results_of_a_session_keep_their_fields(tmp_path: Path) -> None:
    assert breaks(session_outputs(tmp_path)) == []


@pytest.mark.swarm
@pytest.mark.prove
def test_results_of_experiments_and_sweeps_keep_their_fields(tmp_path: Path) -> None:
    assert breaks(command_outputs(tmp_path, LONG)) == []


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
