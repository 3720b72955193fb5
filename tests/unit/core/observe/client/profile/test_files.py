from __future__ import annotations

import json

import pytest

from core.model.toggles import BASELINE
from core.model.traced_cycles import CycleCause, Segment
from core.observe.client.profile import files as files_module
from core.observe.client.profile.files import profile_files
from core.observe.client.profile.gathered import Gathered, Unsampled, summary_of
from core.observe.client.profile.join import Member
from core.timing.profile.messages import SampledCycle
from tests.support.cycle_profile import MS, packed_samples


def test_without_a_cycle_the_export_has_each_process_and_says_who_is_missing():
    gathered = Gathered(
        leader=0,
        gateway=100,
        names={0: "node-0", 1: "node-1", 100: "gateway"},
        toggles=BASELINE.as_dict(),
        cycles=[],
        usual=None,
        clocks={},
        excerpts=[],
        samples={0: packed_samples([(0, 2, 2, ["core/model/state/machine.py:apply"]), (2, 90, 0, [])]), 1: b"nonsense"},
        unsampled={100: Unsampled.SILENT},
    )
    files = profile_files(gathered)
    assert summary_of(files["profile.pyisession"]).not_sampled == {
        "node-1": "malformed samples",
        "gateway": "no response",
    }
    assert b"Each process, all off. No cycle ran while sampling" in files["profile.html"]
    assert [line.rpartition(" ")[0] for line in files["profile.folded"].decode().splitlines()] == [
        "processes;gateway;[not sampled, no response]",
        "processes;node-0 (leader);apply machine.py:7",
        "processes;node-1;[not sampled, malformed samples]",
    ]


def test_the_header_has_the_cpu_time_and_the_samples_of_the_path(monkeypatch):
    work = ["core/model/state/machine.py:apply"]
    gathered = Gathered(
        leader=0,
        gateway=100,
        names={0: "node-0"},
        toggles=BASELINE.as_dict(),
        cycles=[SampledCycle(1, 0, 10 * MS, [], 1)],
        usual=None,
        clocks={},
        excerpts=[{}],
        samples={0: packed_samples([(0, 1, 1, work), (1, 2, 1, work), (2, 3, 1, work), (20, 21, 1, work)])},
        unsampled={},
    )
    path = [Segment(0, 3 * MS, CycleCause.COMPUTING, "node-0"), Segment(3 * MS, 10 * MS, CycleCause.DISK, "node-0")]
    monkeypatch.setattr(
        files_module, "_path_and_members", lambda _, processes, *rest: (path, {"node-0": Member(processes[0], 0)})
    )
    session = json.loads(profile_files(gathered)["profile.pyisession"])
    assert (session["duration"], session["cpu_time"], session["sample_count"]) == pytest.approx((0.01, 0.003, 3))
