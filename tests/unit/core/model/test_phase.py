"""The phase texts that supervisors have stored keep their meaning."""

import pytest

from core.model.phase import RunState, is_compiling


@pytest.mark.parametrize(
    ("phase", "state"),
    [
        ("", RunState.UNKNOWN),
        ("the disk that holds /data is full: free some space", RunState.UNKNOWN),
        ("starting nodes", RunState.STARTING),
        ("running; compiling kernels 3 of 8: dtw_topk 1.93 s", RunState.RUNNING),
        ("stopping", RunState.STOPPING),
        ("stopped; the disk that holds /data is full", RunState.STOPPED),
        ("failed: node-1 stopped while starting", RunState.FAILED),
    ],
)
def test_the_first_word_gives_the_state(phase: str, state: RunState) -> None:
    assert RunState.of(phase) is state


def test_compiling_is_a_note_to_any_state() -> None:
    assert is_compiling("starting nodes; compiling kernels")
    assert not is_compiling("running")
