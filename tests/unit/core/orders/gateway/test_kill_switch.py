"""The gateway's kill switch without processes: what fails beside it, a disk or another change, keeps no halt away."""

from __future__ import annotations

import time
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.messages import OrderKind, unpack
from core.model.state.entries import encode_limits_change, encode_trading_change
from core.model.state.signed_changes import (
    TradingChange,
    TradingState,
    encode_change,
    sign_cancel_stops,
    sign_limits,
    sign_trading,
)
from core.session.store import GATEWAY_ID, OPERATOR_ID
from net.consensus.membership import all_voters
from net.messages import Mode
from tests.support.gateway.guard import led
from tests.support.gateway.kill_switch import Bench, narrowed
from tests.support.state.machine import KEYS, make_state
from tests.support.state.trading import ACTIVE, HALTED, OPERATOR, press


def test_a_press_is_obeyed_and_answered(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    assert bench.press(press(HALTED, 5)) == "the gateway is halted"
    assert bench.is_halted()
    assert bench.gateway.halted == "kill switch: a test"
    assert "until the swarm has committed" in bench.press(press(ACTIVE, 6))
    assert bench.is_halted()
    bench.committed(encode_trading_change(press(ACTIVE, 6)))
    assert not bench.gateway.halted
    assert bench.guard.trading is ACTIVE
    assert not bench.feed.errors()


def test_the_gateway_pulls_it_and_an_operator_resumes(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    bench.switch.pull("AAA jumped")
    assert bench.is_halted()
    assert bench.feed.trading_reason == "AAA jumped"
    assert {node for node, _ in bench.wire.sent} == {0, 1}, "the swarm commits it"
    bench.committed(encode_trading_change(press(ACTIVE, time.time_ns() + 10**9)))
    assert not bench.gateway.halted


def test_a_halt_that_former_voters_certified_applies_without_an_error(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("core.orders.gateway.guard.MEMBERS_GRACE_S", 0)
    bench = Bench(tmp_path)
    bench.guard.set_members(all_voters({n: KEYS[n].verify_key.encode() for n in (1, 2, 3)}), {2: Mode.BFT})
    halt = encode_trading_change(press(HALTED, 5))
    bench.committed(halt)
    assert not bench.is_halted()
    bench.applied((1, 2), halt)
    assert bench.is_halted()
    assert bench.feed.errors() == []


def test_a_full_disk_keeps_no_halt_away(tmp_path: Path) -> None:
    bench = Bench(tmp_path / "missing")
    assert bench.press(press(HALTED, 5)) == "the gateway is halted"
    assert bench.is_halted()
    assert "could not be saved" in bench.feed.errors()[0]
    bench = Bench(tmp_path / "missing")
    bench.committed(encode_trading_change(press(HALTED, 5)))
    assert bench.is_halted()
    assert "could not be saved" in bench.feed.errors()[0]


def test_a_journal_that_fails_is_told_and_a_second_press_tries_again(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    bench.gateway.fails = OSError("disk full")
    assert bench.press(press(HALTED, 5)) == "the gateway is halted"
    assert bench.is_halted()
    assert "disk full" in bench.feed.errors()[0]
    bench.gateway.fails, bench.gateway.halted = None, ""
    bench.press(press(HALTED, 6))
    assert bench.is_halted()
    assert sum(text.startswith("trading is halted: a test") for _, text in bench.feed.events) == 1, "told once"


def test_a_bad_change_of_the_limits_skips_no_halt_of_its_entry(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    forged = sign_limits(make_state().limits, 1, OPERATOR_ID, lambda data: KEYS[0].sign(data).signature)
    good = sign_limits(
        replace(make_state().limits, critical_notional=7), 2, OPERATOR_ID, lambda data: OPERATOR.sign(data).signature
    )
    bench.committed(encode_limits_change(forged), encode_limits_change(good), encode_trading_change(press(HALTED, 5)))
    assert bench.is_halted()
    assert bench.limits.limits.critical_notional == 7, "nor another change of the limits"
    assert len(bench.feed.errors()) == 1


def test_what_f_plus_one_voters_have_applied_is_obeyed_without_a_certificate(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    bench.press(press(HALTED, 5))
    resume, narrow = encode_trading_change(press(ACTIVE, 6)), encode_limits_change(narrowed(7, 6))
    for word in (resume, narrow):
        bench.applied((1, 1, 9), word)
    assert bench.is_halted(), "one voter and a stranger may lie"
    assert bench.limits.limits == make_state().limits
    bench.applied((3,), encode_trading_change(press(ACTIVE, 7)))
    assert bench.is_halted(), "another word"
    for word in (resume, narrow):
        bench.applied((2,), word)
    assert not bench.gateway.halted
    assert bench.guard.trading is ACTIVE
    assert bench.limits.limits.critical_notional == 7
    bench.press(press(HALTED, 8))
    bench.applied((0, 1, 2, 3), resume)
    bench.applied((0, 1, 2, 3), encode_limits_change(narrowed(9, 5)))
    assert bench.is_halted(), "said again after a later word"
    assert bench.limits.limits.critical_notional == 7
    assert not bench.feed.errors()


def test_voters_cannot_forge_an_operators_word(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    bench.press(press(HALTED, 5))
    bench.applied((0, 1, 2), encode_trading_change(press(ACTIVE, 6, key=KEYS[0])))
    bench.applied((0, 1, 2), encode_trading_change(press(ACTIVE, 6, signer=GATEWAY_ID, key=KEYS[GATEWAY_ID])))
    forged = sign_limits(make_state().limits, 6, OPERATOR_ID, lambda data: KEYS[0].sign(data).signature)
    bench.applied((0, 1, 2), encode_limits_change(forged))
    bench.applied((0,), b"junk")
    assert bench.is_halted()
    assert len(bench.feed.errors()) == 7


@pytest.mark.parametrize("mode", [Mode.AUTO, Mode.RAFT])
def test_in_auto_mode_one_leaders_word_is_not_enough(tmp_path: Path, mode: Mode) -> None:
    bench = Bench(tmp_path, mode=mode)
    bench.press(press(HALTED, 5))
    bench.proven(led(encode_trading_change(press(ACTIVE, 6)), mode))
    bench.proven(led(encode_limits_change(narrowed(7, 6)), mode))
    assert bench.is_halted() is (mode is Mode.AUTO)
    assert (bench.limits.limits == make_state().limits) is (mode is Mode.AUTO)
    assert sum("no Byzantine certificate" in text for text in bench.feed.errors()) == (2 if mode is Mode.AUTO else 0)


@pytest.mark.parametrize("folder", ["", "missing"])
def test_switching_entries_off_tells_the_nodes(tmp_path: Path, folder: str) -> None:
    bench = Bench(tmp_path / folder)
    bench.switch.stop_entries("AAA jumped")
    assert bench.guard.trading is TradingState.REDUCING
    assert [(node, message.kind) for node, message in bench.wire.sent] == [
        (0, OrderKind.TRADING),
        (1, OrderKind.TRADING),
    ]


@pytest.mark.parametrize("state", list(TradingState))
def test_obeying_again_changes_and_tells_nothing(tmp_path: Path, state: TradingState) -> None:
    bench = Bench(tmp_path)
    bench.committed(encode_trading_change(press(state, 5)))
    told = len(bench.feed.events)
    bench.switch.obey()
    assert len(bench.feed.events) == told
    assert bool(bench.gateway.halted) == (state is HALTED)


@pytest.mark.parametrize("committed", [press(HALTED, 5), press(ACTIVE, 6)])
def test_a_swarm_that_missed_a_halt_is_reminded_until_it_has_committed_it_or_a_later_change(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, committed: TradingChange
) -> None:
    def reminded(at_s: float) -> list[tuple[int, bytes]]:
        monkeypatch.setattr(time, "monotonic", lambda: at_s)
        bench.wire.sent.clear()
        bench.switch.remind(2)
        return [(node, unpack(message.body)["change"]) for node, message in bench.wire.sent]

    bench, halt = Bench(tmp_path), press(HALTED, 5)
    assert not reminded(100)
    bench.press(halt)
    bench.committed(encode_trading_change(press(ACTIVE, 4)))
    assert not reminded(101), "whoever pressed is still at it"
    assert reminded(102) == [(2, encode_change(halt))]
    assert not reminded(103)
    assert reminded(104)
    bench.committed(encode_trading_change(committed))
    assert not reminded(200)


def test_a_halt_that_the_swarm_missed_is_offered_again_after_a_restart(tmp_path: Path) -> None:
    halt = press(HALTED, 5)
    Bench(tmp_path).press(halt)
    restarted = Bench(tmp_path)
    restarted.switch.remind(2)
    assert [unpack(message.body)["change"] for _, message in restarted.wire.sent] == [encode_change(halt)]


def test_a_second_halt_outlasts_an_earlier_resume_that_arrives_late(tmp_path: Path) -> None:
    bench = Bench(tmp_path)
    bench.committed(encode_trading_change(press(HALTED, 5)))
    assert bench.press(press(HALTED, 7)) == "the gateway is halted"
    bench.committed(encode_trading_change(press(ACTIVE, 6)))
    assert bench.is_halted()
    bench.committed(encode_trading_change(press(ACTIVE, 8)))
    assert not bench.is_halted()


def _cancel_stops(pressed_ns: int) -> TradingChange:
    return sign_cancel_stops("test", pressed_ns, OPERATOR_ID, lambda data: OPERATOR.sign(data).signature)


@pytest.mark.parametrize("pressed_ns", [4, 6])
def test_cancel_stops_needs_its_signature_but_no_quorum_and_survives_a_restart(tmp_path, pressed_ns):
    bench = Bench(tmp_path)
    halt = sign_trading(HALTED, 5, OPERATOR_ID, "test", lambda data: OPERATOR.sign(data).signature)
    bench.press(halt)
    assert bench.press(replace(halt, cancels_stops=True)).startswith("refused")
    assert not bench.gateway.cancels_stops
    bench.press(_cancel_stops(pressed_ns))
    assert bench.gateway.cancels_stops
    restarted = Bench(tmp_path)
    restarted.switch.obey()
    assert restarted.gateway.cancels_stops
