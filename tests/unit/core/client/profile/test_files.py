from __future__ import annotations

import json

from core.client.profile.files import profile_files
from core.client.profile.gathered import Gathered, Unsampled
from core.model.toggles import BASELINE
from tests.support.cycle_profile import packed_samples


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
        samples={0: packed_samples([(0, 2, 2, ["core/state/machine.py:apply"]), (2, 90, 0, [])]), 1: b"nonsense"},
        unsampled={100: Unsampled.SILENT},
    )
    files = profile_files(gathered)
    assert json.loads(files["profile.json"])["not_sampled"] == {
        "node-1": "malformed samples",
        "gateway": "down or frozen",
    }
    assert b"Critical path, all off. No cycle ran while sampling" in files["profile.txt"]
    assert [line.rpartition(" ")[0] for line in files["processes.folded"].decode().splitlines()] == [
        "processes;gateway;[not sampled, down or frozen]",
        "processes;node-0 (leader);apply machine.py:7",
        "processes;node-1;[not sampled, malformed samples]",
    ]
