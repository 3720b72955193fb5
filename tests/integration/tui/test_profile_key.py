"""`e` opens a profile although the monitor loses sight of the leader for a moment, as it does on a busy machine."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from pyinstrument.session import Session as ProfileSession

from core.model.toggles import Consensus
from core.tracing.sampling import profile_loop, render
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until
from tui.app import MonitorApp


@pytest.fixture
def profiles_begun(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Replace the sampler and the rendering process, which need real time. Return a list of the profiles' titles."""
    session = asyncio.run(profile_loop(0.01, "a test"))
    begun = []

    async def sample(seconds: float, description: str) -> ProfileSession:
        begun.append(description)
        await asyncio.sleep(2 * seconds)  # A monitor that reconnects finds the node still busy.
        return session

    async def render_here(packed: bytes) -> dict[str, bytes]:
        return render(session)

    monkeypatch.setattr("core.node.operators.profile_loop", sample)
    monkeypatch.setattr("core.client.profile_rendering.render_in_child", render_here)
    return begun


@pytest.mark.virtual
@pytest.mark.parametrize("is_sampling", [False, True], ids=["before the request", "while it samples"])
@pytest.mark.ci_cases("while it samples")
def test_e_after_m_outlasts_a_silent_leader(tmp_path: Path, profiles_begun: list[str], is_sampling: bool) -> None:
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
