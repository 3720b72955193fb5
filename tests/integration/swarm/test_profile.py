"""Profiles of a real swarm's cycle, with planted costs and under two settings."""

from __future__ import annotations

import asyncio
import os
import shutil
from collections import Counter
from pathlib import Path

import pytest
from pyinstrument.session import Session as ProfileSession

from core.model.toggles import BASELINE, OPTIMISED
from core.observe.analysis.stages import STAGES, plain_name
from core.timing.stacks import flame_of_session
from tests.support.causes import profile_hook
from tests.support.cycle_profile import times_ms
from tests.support.processes.swarm import running_swarm
from tui.view import ViewBuilder

pytestmark = pytest.mark.swarm

PROFILE_S = 4.0
"""The sampler rests most of the time, so it may miss a cost that occurs only in a few cycles."""


@pytest.fixture
def _hooks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shutil.copy(profile_hook.__file__, tmp_path)
    (tmp_path / "sitecustomize.py").write_text(f"import profile_hook as h\nh.install({str(tmp_path)!r})\n", "utf-8")
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)


@pytest.mark.usefixtures("_hooks")
@pytest.mark.parametrize(
    ("flags", "stage", "process"),
    [
        pytest.param(["gateway.guard"], "orders", "gateway", id="gateway"),
        pytest.param([f"node-{node}.judge" for node in range(4)], "consensus (QUIC)", "node", id="nodes"),
    ],
)
def test_a_planted_cost_is_the_largest_work_of_its_stage_and_the_stages_are_screen_1s(
    tmp_path: Path, flags: list[str], stage: str, process: str
) -> None:
    for flag in flags:
        (tmp_path / flag).touch()

    async def profile():
        async with running_swarm(tmp_path, toggles="b,s,m=raft") as swarm:
            await swarm.cycles(10)
            before = swarm.snapshot()
            return ViewBuilder().update(before, before.taken_ns).table, (await swarm.client.profile(PROFILE_S))["files"]

    table, files = asyncio.run(profile())
    stages_ms: Counter[str] = Counter()
    work_ms: Counter[tuple[str, str, str]] = Counter()
    for stack, ms in times_ms(files).items():
        stages_ms[stack[0]] += ms
        if not stack[-1].startswith("["):
            work_ms[stack[0], stack[1].partition("-")[0], "planted" if "planted" in stack else stack[-1]] += ms
    assert work_ms.most_common(1)[0][0] == (stage, process, "planted"), work_ms.most_common(5)
    shown_ms = {plain_name(row.name): row.inclusive_ms / table.cycles for row in table.rows if row.name in STAGES}
    assert stages_ms == pytest.approx(shown_ms)

    (tmp_path / "saved").write_bytes(files["profile.pyisession"])
    assert ProfileSession.load(tmp_path / "saved").root_frame().function == "cycle"
    own = {line.split(";")[1].partition(" ")[0] for line in files["processes.folded"].decode().splitlines()}
    assert own == {"node-0", "node-1", "node-2", "node-3", "gateway", "venue"}


def test_a_pair_of_profiles_names_functions_and_puts_the_toggles_back(tmp_path: Path) -> None:
    async def sitting() -> None:
        async with running_swarm(tmp_path, toggles="optimised") as swarm:
            await swarm.cycles(5)
            told: list[str] = []
            folder, diff = await swarm.client.export_pair(tmp_path / "profiles", 3.0, BASELINE, OPTIMISED, told.append)
            assert told == []
            assert swarm.client.snapshot().toggles == OPTIMISED
            names = {path.relative_to(folder).as_posix() for path in folder.rglob("*")}
            assert names >= {"a/profile.pyisession", "b/profile.html", "diff.csv"}
            assert diff.first_decisions > 0
            assert diff.second_decisions > 0
            assert any("socket.sendto" in each.function and each.change_us < 0 for each in diff.functions)
            sampled = flame_of_session((folder / "b" / "profile.pyisession").read_bytes())
            assert {stage.name for stage in sampled.below} >= {"consensus (QUIC)", "patterns (DTW)"}
            await swarm.cycles(3)
            assert swarm.client.cycles[-1].toggles == OPTIMISED

    asyncio.run(sitting())
