"""`e` opens a profile although the monitor loses sight of the leader for a moment, as it does on a busy machine."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from core.model.toggles import Consensus
from core.observe.client.profile.files import profile_files
from core.observe.client.profile.gathered import Gathered
from tests.support.tiers import sized
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until
from tui.app import MonitorApp


@pytest.fixture
def profiles_begun(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Replace pyinstrument's sampler and the child process, which need real time. Return the samplers' targets."""
    begun: list[object] = []
    stack_sampler = SimpleNamespace(subscribe=lambda target, **_: begun.append(target), unsubscribe=lambda target: None)

    async def analyse_here(gathered: Gathered) -> dict[str, bytes]:
        return profile_files(gathered)

    monkeypatch.setattr("core.timing.profile.sampler.get_stack_sampler", lambda: stack_sampler)
    monkeypatch.setattr("core.observe.client.profile_rendering.analyse_in_child", analyse_here)
    return begun


@pytest.mark.virtual
@pytest.mark.parametrize("is_sampling", [False, True], ids=["before the request", "while it samples"])
@pytest.mark.ci_cases("while it samples")
def test_e_after_m_outlasts_a_silent_leader(tmp_path: Path, profiles_begun: list[object], is_sampling: bool) -> None:
    async def press_keys(swarm: VirtualSwarm, app: MonitorApp) -> None:
        app.simulate_key("m")
        await until(lambda: swarm.snapshot().toggles.consensus is Consensus.RAFT, what="Raft")
        if is_sampling:
            app.simulate_key("e")
            await until(lambda: profiles_begun or app._notifications, what="the start of the profile")
        with swarm.cut("test"):
            await until(lambda: not any(node.reachable for node in swarm.snapshot().nodes), what="lost links")
            if not is_sampling:
                app.simulate_key("e")
        await until(lambda: app.current_mode == "profile" or app._notifications, what="the outcome of e")
        assert [each.message for each in app._notifications if each.severity == "error"] == []
        assert app.current_mode == "profile"
        await until(lambda: "Raft" in app.export_screenshot(), what="the profile's title", every_s=0.5)

    async def watch() -> None:
        async with virtual_swarm(tmp_path, toggles="b,s", pace="1/s", pattern_count=50) as swarm:
            app = MonitorApp(swarm.client, tmp_path / "profiles", tick_s=0.0)
            async with app.run_test(size=(120, 40)):
                await press_keys(swarm, app)

    asyncio.run(watch())
    assert len(list(tmp_path.glob("profiles/*/profile.html"))) == 1


@pytest.mark.virtual
@pytest.mark.usefixtures("profiles_begun")
def test_a_profile_waits_for_a_distant_cycle_excludes_it_and_names_a_lost_member(tmp_path: Path) -> None:
    async def profile() -> None:
        async with virtual_swarm(
            tmp_path, toggles="b,s,m", pace=sized("0.25/s", full="0.05/s"), pattern_count=50
        ) as swarm:
            last = swarm.last_cycle
            lost = f"node-{(await swarm.leader() + 1) % 4}"
            with swarm.cut(lost, ["test"]):
                await until(lambda: not all(node.reachable for node in swarm.snapshot().nodes), what="the lost link")
                summary = json.loads((await swarm.client.profile(2.0))["files"]["profile.pyisession"])["tradetui"]
            assert summary["cycles"] == 1
            assert list(summary["not_sampled"]) == [lost]
            await until(lambda: swarm.last_cycle > last, what="the cycle after the profile")
            assert last + 1 not in [record.cycle for record in swarm.client.cycles]

    asyncio.run(profile())
