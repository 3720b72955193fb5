"""Schedules of faults repeat, and cover what the chaos tests claim to cover."""

from __future__ import annotations

from core.model.records import Fault
from core.model.toggles import TOGGLE_KEYS
from tests.support.chaos.schedule import DETAILS, Deed, Kind, actions, schedule


def faults_of(mode: str) -> list:
    return [fault for seed in range(1, 11) for fault in schedule(seed, mode, 180, 7.5)]


def test_a_seed_has_one_schedule_and_another_seed_another() -> None:
    assert schedule(1, "bft", 180, 7.5) == schedule(1, "bft", 180, 7.5) != schedule(2, "bft", 180, 7.5)


def test_every_kind_occurs_but_no_node_lies_in_raft_mode() -> None:
    assert {fault.kind for fault in faults_of("bft")} == set(Kind)
    assert {fault.kind for fault in faults_of("raft")} == set(Kind) - {Kind.LIAR}


def test_every_fault_ends_within_the_schedule() -> None:
    assert max(round(fault.start_s + fault.length_s, 6) for fault in faults_of("bft")) <= 180


def test_a_partition_cuts_both_ways_unless_it_is_one_way() -> None:
    def shapes(kind: Kind) -> set[bool]:
        return {(b, a) in fault.links for fault in faults_of("bft") if fault.kind is kind for a, b in fault.links}

    assert (shapes(Kind.PARTITION), shapes(Kind.ONE_WAY)) == ({True}, {False})


def test_the_owner_acts_during_every_halt_and_every_fault_of_the_active_gateway() -> None:
    for seed in range(1, 11):
        faults = schedule(seed, "bft", 180, 7.5)
        times_s = [each.start_s for each in actions(seed, faults, 12)]
        for fault in (each for each in faults if each.kind is Kind.HALT or each.target == "active gateway"):
            assert any(0 <= time_s - fault.start_s <= fault.length_s for time_s in times_s)


def test_the_owner_buys_sells_deposits_and_withdraws() -> None:
    found = {(each.deed, each.instrument is None, each.amount > 0) for each in actions(1, faults_of("bft"), 12)}
    kinds = [(Deed.TRADE, False), (Deed.TRANSFER, False), (Deed.TRANSFER, True)]
    assert found == {(*kind, is_gain) for kind in kinds for is_gain in (False, True)}


def test_the_product_knows_every_lie_and_toggle() -> None:
    assert set(DETAILS[Kind.LIAR]) <= set(Fault)
    assert set(DETAILS[Kind.TOGGLE]) <= set(TOGGLE_KEYS)
