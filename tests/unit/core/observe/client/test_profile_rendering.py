"""What the files of a profile show of an installed tradetui, and the child process that renders them."""

from __future__ import annotations

import asyncio
import json
from types import SimpleNamespace

import numpy as np
import pytest
from pyinstrument.renderers import ConsoleRenderer
from pyinstrument.session import Session as ProfileSession

from core.model.loop import Span, SpanTree
from core.model.records import program_cycle
from core.model.toggles import BASELINE
from core.observe.client.profile_rendering import pack_session, render_in_child
from core.observe.program import messages
from core.observe.program.samples import SampleTotals, profile_files
from core.timing.rendering import library_files, render

SITE = "/venv/lib/python3.11/site-packages"


def frames(file: str, *names: str) -> list[str]:
    return [f"{name}\0{file}\0{line}\1l7" for line, name in enumerate(names, 1)]


def as_text(files: dict[str, bytes]) -> str:
    session = ProfileSession.from_json(json.loads(files["profile.pyisession"]))
    return ConsoleRenderer(unicode=True, color=False).render(session)


def installed_session() -> ProfileSession:
    loop = frames("<thread>", "MainThread")
    cycle = [
        *frames("core/node/leader/cycle.py", "cycle", "coordinate", "propose", "send"),
        *frames(f"{SITE}/aioquic/connection.py", "transmit", "inner_a", "inner_b", "inner_c"),
    ]
    strategy = [
        *frames("<thread>", "strategy"),
        *frames("/usr/lib/python3.11/threading.py", "_bootstrap", "_bootstrap_inner"),
        *frames("core/strategy/guarded.py", "_run"),
        *frames(f"{SITE}/mine/strategy.py", "decide"),
        *frames(f"{SITE}/mine/signals.py", "signal_a", "signal_b", "signal_c", "signal_d"),
    ]
    records = [(loop, 1.0), (loop + cycle, 0.1), (strategy, 0.1), (loop + frames("kernels/dtw.py", "dtw"), 0.1)]
    libraries = library_files(records, ["/venv", "/usr"])
    return ProfileSession(records, 0.0, 1.3, 0.001, 0.001, 4, loop, "node 0", 0.3, [SITE], libraries)


def test_installed_own_code_is_shown_and_libraries_are_folded() -> None:
    files = render(installed_session())
    text = as_text(files)
    assert all(name in text for name in ("coordinate  core/node/leader/cycle.py:2", "propose", "signal_b", "transmit"))
    assert "inner_b" not in text
    folded_files = [f"{SITE}/aioquic/connection.py", "/usr/lib/python3.11/threading.py"]
    assert f'"sys_prefixes": {json.dumps(sorted(folded_files))}' in files["profile.html"].decode()


def test_wrapper_frames_are_removed_and_no_time_is_lost() -> None:
    files = render(installed_session())
    assert not any(b"_bootstrap_inner" in data for data in files.values())
    lines = files["profile.folded"].decode().splitlines()
    assert {"MainThread 1000000", "MainThread;dtw dtw.py:1 100000"} < set(lines)
    assert sum(int(line.rpartition(" ")[2]) for line in lines) == 1_300_000


@pytest.mark.slow
def test_the_child_renders_the_same_files() -> None:
    session = installed_session()
    assert asyncio.run(render_in_child(pack_session(session))) == render(session)


@pytest.mark.slow
def test_truncated_samples_are_reported() -> None:
    with pytest.raises(ValueError, match="cannot render the profile: the samples are incomplete"):
        asyncio.run(render_in_child(pack_session(installed_session())[:-20]))


@pytest.mark.slow
def test_an_installed_program_is_not_folded_as_a_library() -> None:
    own = [messages.Frame(f"bot.main:step_{k}", f"{SITE}/bot/main.py", k, "framework") for k in range(1, 6)]
    library = [messages.Frame(f"pandas.core:inner_{k}", f"{SITE}/pandas/core.py", k, "library") for k in range(1, 6)]
    totals = SampleTotals()
    totals.add(SimpleNamespace(spots_ns=(), stacks=[messages.Stack(True, (*own, *library), 40, 10**9, 10**9)]))
    tree = SpanTree((Span(own[0].name),))
    cycle = program_cycle(tree, 1, 0, 8.0, 8.0, BASELINE, *np.array([[1], [8], [0], [0]]), cpu_ms=2.0)
    files = asyncio.run(profile_files(totals, [cycle], tree=tree, removed=(), description="bot"))
    text = as_text(files)
    assert "Samples:  40" in text
    assert "CPU time: 0.250" in text
    assert "step_3  bot/main.py:3" in text
    assert "inner_3" not in text
