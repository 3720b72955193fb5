"""One node of a swarm misbehaves, by a named fault setting: the others see it, say so, and go on trading."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from core.model.state.entries import DecisionBatch, decode
from core.observe.client.alerts import accused, alerts
from core.session.store import Session
from net.messages import EntryKind
from tests.support.processes.books import check_books
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.virtual.plugin import ALSO_REAL
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.virtual, pytest.mark.timeout(200)]

FLAGS = {"toggles": "b,m=bft,p", "pace": "10/s"}


def texts(swarm: RunningSwarm) -> list[str]:
    snapshot = swarm.snapshot()
    return [alert.text for alert in alerts(snapshot, snapshot.taken_ns)]


@ALSO_REAL
def test_every_honest_node_keeps_proof_of_an_equivocation_and_the_monitor_names_the_culprit(tmp_path: Path) -> None:
    culprit, honest = 2, [0, 1, 3]

    async def equivocate() -> Session:
        async with running_swarm(tmp_path, fault_equivocate_node=culprit, **FLAGS) as swarm:
            await until(lambda: accused(swarm.snapshot()).get(culprit) == honest, 30, "all honest nodes accuse it")
            assert list(accused(swarm.snapshot())) == [culprit]
            assert any(text.startswith(f"node {culprit} equivocated: signed two") for text in texts(swarm))
            assert f"fault: node {culprit} equivocates" in swarm.snapshot().captions
            # What a node keeps outlives its process.
            swarm.kill("node-3")
            await until(lambda: not _reachable(swarm, 3), 60, "node 3 is away")
            await until(lambda: _reachable(swarm, 3), 60, "node 3 is back")
            assert accused(swarm.snapshot())[culprit] == honest
            await swarm.cycles(5)
            assert not any(status.disagreements for status in swarm.snapshot().nodes)
            await until(lambda: {news.node for news in swarm.snapshot().nodes[0].news} == {1, 2, 3}, 60, "news of all")
            return swarm.session

    session = asyncio.run(equivocate())
    for node in honest:
        rows = [json.loads(line) for line in (session.folder(f"node-{node}") / "evidence.jsonl").open()]
        assert {row["culprit"] for row in rows} == {culprit}
        assert any(row["proof"] and row["reason"].startswith("signed two") for row in rows)
    check_books(session, settled=False)


def _reachable(swarm: RunningSwarm, node: int) -> bool:
    return any(status.node == node and status.reachable for status in swarm.snapshot().nodes)


def test_a_leader_that_proposes_beyond_the_limits_is_replaced_and_nothing_of_it_is_placed(tmp_path: Path) -> None:
    culprit = 0  # leads the first view

    async def propose_too_much() -> Session:
        async with running_swarm(tmp_path, fault_overlimit_node=culprit, **FLAGS) as swarm:
            assert swarm.snapshot().leader != culprit
            misbehaved = "misbehaved: proposed DATA content"
            await until(lambda: any(misbehaved in text for text in texts(swarm)), 60, "who saw it says so")
            await swarm.cycles(5)
            await swarm.rest()
            return swarm.session

    session = asyncio.run(propose_too_much())
    book = check_books(session)
    batches = [decode(entry.payload) for _, entry in book.entries.values() if entry.kind is EntryKind.DATA]
    proposers = {batch.proposer for batch in batches if isinstance(batch, DecisionBatch)}
    assert proposers
    assert culprit not in proposers
