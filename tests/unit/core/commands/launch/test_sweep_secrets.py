"""A sweep's result file and labels hold no secret of its specification."""

import json

import pytest

from core.commands.launch.sweep import SweepFile, describe
from core.commands.launch.sweep_run import Factor, SweepSpec, runs_of
from core.session.store import SessionError


def spec_with(key: str) -> SweepSpec:
    feeds = Factor("headlines", tuple(f"http://127.0.0.1:9/feed?key={key}&page={page}" for page in (1, 2)))
    return SweepSpec((feeds,), {"on_alert": "http://127.0.0.1:9/letmein"}, 10, 1, 1)


def test_secrets_are_masked_but_still_told_apart(tmp_path):
    spec, path = spec_with("letmein"), tmp_path / "sweep.duckdb"
    labels = {describe(spec, run) for run in runs_of(spec)}
    assert len(labels) == 2
    SweepFile(path, spec).close()
    SweepFile(path, spec).close()
    assert b"letmein" not in path.read_bytes() + json.dumps([spec.as_dict(), *labels]).encode()
    with pytest.raises(SessionError, match="another sweep specification"):
        SweepFile(path, spec_with("other"))
