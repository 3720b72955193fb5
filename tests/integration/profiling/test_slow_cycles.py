"""Stalls of every cause in real programs. `tests.support.causes.outcome` judges each one."""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import closing

import pytest

from core.observe.recorder.recording import SessionRecording
from tests.support.causes.hidden_proc import hiding
from tests.support.causes.outcome import misjudged
from tests.support.causes.planting import KINDS, STYLES, plant_in_program
from tests.support.paths import REPOSITORY
from tests.support.profiling.command import CYCLE, TRADETUI, write_bot
from tests.support.profiling.probed import environment

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="the evidence comes from /proc")]


@pytest.mark.parametrize("style", STYLES)
@pytest.mark.ci_cases("asyncio")
def test_planted_stalls_get_their_cause_and_place(style, tmp_path):
    kinds = [*KINDS, *["task"] * (style == "asyncio")]
    found = plant_in_program(tmp_path, style, [(kind, 0.15) for kind in kinds * 3])
    assert len(found) == 3 * len(kinds)
    assert misjudged(found) == []
    slow = json.loads((tmp_path / "result.json").read_text(encoding="utf-8"))["slow_cycles"]
    assert [each["ms"] for each in slow] == sorted((each["ms"] for each in slow), reverse=True)
    assert all(sum(each["parts_ms"].values()) == pytest.approx(each["ms"]) for each in slow)
    assert {each["process"] for each in slow} == {"program"}


@pytest.mark.parametrize(("hidden", "expected"), [("schedstat", (("program",), ())), ("syscall", ((), ("program",)))])
@pytest.mark.ci_cases("schedstat-expected0")
def test_the_recording_says_what_the_programs_system_hides(hidden, expected, tmp_path):
    program = write_bot(tmp_path, f"{hiding(hidden)}run(100)\nfetch = lambda: time.sleep(0.3)\nrun(1)")
    command = [TRADETUI, "profile", "--json", "result.json", "--session", "session", *CYCLE, "--", *program]
    subprocess.run(command, cwd=tmp_path, check=True, timeout=120, env=environment(TRADETUI_HOME=str(tmp_path)))
    with closing(SessionRecording(tmp_path / "session" / "recording.duckdb", read_only=True)) as recording:
        traced = recording.snapshot(2**62, 10, 1, 1).traced
    assert {(each.without_schedstat, each.without_syscall) for each in traced} == {expected}


def test_ctrl_c_during_a_garbage_collection_is_not_lost():
    source = """if True:
        import _thread, gc, signal
        signal.signal(signal.SIGINT, signal.default_int_handler)  # A shell's background job ignores the signal.
        from core.timing.probe.agent.waits import Places
        from core.timing.probe.agent.watch import Watch
        Watch(Places(None), False).time_collections(True)
        class Garbage:
            __del__ = staticmethod(_thread.interrupt_main)
        garbage = Garbage(); garbage.itself = garbage; del garbage
        try:
            gc.collect(); gc.collect()
        except KeyboardInterrupt:
            print("interrupted")
    """
    done = subprocess.run([sys.executable, "-c", source], cwd=REPOSITORY, capture_output=True, encoding="utf-8")
    assert (done.stdout, done.stderr) == ("interrupted\n", "")
