"""Whom a change of the members names as the next leader."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from core.observe.client.client import _next_leader


@pytest.mark.parametrize(("voters", "leader"), [((0, 1, 2, 3), 0), ((1, 2, 3, 4), 3), ((1, 5, 6, 7), None)])
def test_a_leader_that_is_removed_is_followed_by_the_reachable_voter_with_the_longest_log(
    voters: tuple[int, ...], leader: int | None
) -> None:
    nodes = [
        SimpleNamespace(node=node, reachable=node != 1, replica=SimpleNamespace(commit_index=index))
        for node, index in enumerate((9, 9, 7, 8, 2))
    ]
    assert _next_leader(SimpleNamespace(leader=0, nodes=nodes), SimpleNamespace(voters=voters)) == leader
