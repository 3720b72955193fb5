"""Only the Raft leader that committed a refused batch can reopen its step."""

from dataclasses import replace

import pytest

from core.model.state.entries import Withdrawal, encode_withdrawal
from net.messages import Mode
from tests.support.state.desk import Desk
from tests.support.state.machine import committed


@pytest.mark.parametrize(
    ("mode", "term", "step", "reopens"),
    [(Mode.RAFT, 1, 1, True), (Mode.BFT, 1, 1, False), (Mode.RAFT, 0, 1, False), (Mode.RAFT, 1, 0, False)],
)
def test_a_withdrawal_forgets_the_latest_stop_and_remembered_values(mode, term, step, reopens, tmp_path):
    answer = "self.steps.append(market.step) or Targets(ones, sizes=0.1, stop_loss=0.05)"
    desk = Desk(tmp_path, answer, [100, 90], members="steps = remembered([])")
    state = desk.state
    desk.trade(0)
    before = state.tracks.latest
    values = state.remembered.latest
    desk.decide(desk.propose(1))
    entry = committed(state.applied_index + 1, encode_withdrawal(Withdrawal(1, term, step, (0,))))
    applied = state.apply(replace(entry, certificate=replace(entry.certificate, mode=mode)))
    assert bool(applied.problem) is not reopens
    assert state.is_decided(1) is not reopens
    assert (state.tracks.latest == before) is reopens
    assert (state.remembered.latest == values) is reopens
