"""`tradetui members`: lists the voters, and adds and removes nodes while the swarm trades."""

from __future__ import annotations

import argparse
import asyncio
import os
import signal
import time
from collections.abc import Callable
from dataclasses import replace
from itertools import chain, compress

from rich.console import Console
from rich.table import Table

from core.commands.session_argument import running_session
from core.model.errors import SessionError
from core.model.records import Fault
from core.observe.client.client import SwarmClient, attached, change_members, running_epoch
from core.session.process.waiting import wait_until
from core.session.store import NODES_MAX, Session
from net.consensus.effects import ReplicaStatus
from net.consensus.membership import Member, Membership, MembershipError

TIMEOUT_S = 120.0
LEADER_S = 15.0
NEAR_ENTRIES = 64
"""A learner is promoted to voter once it is within this many entries of the highest commit index."""


def run_members(arguments: argparse.Namespace, console: Console) -> int:
    session = running_session(arguments.session)
    if arguments.action == "add":
        asyncio.run(add_node(session, console))
    elif arguments.action == "remove":
        asyncio.run(remove_node(session, arguments.id, console))
    else:
        asyncio.run(show_members(session, console))
    return 0


async def show_members(session: Session, console: Console) -> None:
    """Print each node's voting status, commit index, reachability and newest supported log version."""
    async with attached(session, LEADER_S, read_only=session.is_remote()) as client:
        epoch = await running_epoch(client)
        await asyncio.gather(*(client.reach(node) for node in epoch.membership.nodes))
        await _until(lambda: client.has_heard_linked, "waiting for the nodes' reports")
        membership = epoch.membership
        table = Table("node", "part", "entry", "reachable", "knows rules")
        for member in membership.members:
            status = next((each for each in client.snapshot().nodes if each.node == member.node), None)
            replica = status.replica if status is not None else None
            table.add_row(
                str(member.node),
                "voter" if member.voter else "learner",
                f"{replica.commit_index:,}" if replica is not None else "-",
                "yes" if status is not None and status.reachable else "no",
                f"up to {status.rules_known}" if status is not None else "-",
            )
        console.print(table)
        console.print(f"this session uses rules version {epoch.rules}, which fixes how the nodes apply log entries")


async def add_node(session: Session, console: Console) -> int:
    """Start another node as a learner, wait for it to catch up, promote it to voter, and return its id.

    A learner left by an earlier call is chosen first, and the id of a former member last. Raises SessionError if no
    node is available, or if a step takes longer than `TIMEOUT_S`.
    """
    _refuse_if_joined(session, "`tradetui invite`, `join` and `admit` add a host")
    async with attached(session, TIMEOUT_S) as client:
        membership = (await running_epoch(client)).membership
        without_vote = (member.node for member in membership.members if not member.voter)
        free = [each for each in range(NODES_MAX) if each not in membership.nodes]
        free.sort(key=lambda each: session.started_file(f"node-{each}").exists())
        if client.is_remote:
            free = await _started_by_hand(client, free)
        node = next(chain(without_vote, free), None)
        if node is None and client.is_remote:
            raise SessionError(
                "cannot add a node: no further node of the roster responds; start one on its host with "
                "`tradetui node --id N --listen HOST:PORT` first"
            )
        entry = session.roster().get(node) if node is not None else None
        if node is None or entry is None or entry.address is None:
            raise SessionError(
                f"cannot add a node: this session has keys for {NODES_MAX} nodes, and all are members; remove one first"
            )
        if not client.is_remote:
            _want(session, tuple(dict.fromkeys((*session.wanted_nodes(), node))))
            console.print(f"node {node}: starting")
            await _until(lambda: _runs(session, node), f"waiting for node {node} to start")
        began = time.monotonic()
        learner = Member(node, entry.public_key, voter=False)
        await change_members(client, lambda before: _with(before, learner))
        console.print(f"node {node}: catching up with the log")
        await _until(lambda: _is_near(client, node), f"waiting for node {node} to catch up")
        index = _commit_index(client, node)
        console.print(f"node {node}: caught up to log entry {index:,} after {time.monotonic() - began:.1f} s")
        await change_members(client, lambda before: _with(before, replace(learner, voter=True)))
        await _until(lambda: node in _newest(client).voters, f"waiting for node {node} to become a voter")
        console.print(f"node {node} is now a voter; the voters are {', '.join(map(str, _newest(client).voters))}")
        return node


async def remove_node(session: Session, node: int, console: Console) -> None:
    """Remove `node` from the membership and stop its process. If `node` was already removed, only stop the process.

    Raises SessionError if the node is neither a member nor running, or if the swarm needs its vote.
    """
    _refuse_if_joined(session, f"`tradetui revoke node-{node}` removes the node")
    async with attached(session, TIMEOUT_S) as client:
        before = (await running_epoch(client)).membership
        if before.member(node) is None and node in session.wanted_nodes() and not client.is_remote:
            # An earlier `add` or `remove` was interrupted.
            _dismiss(session, node)
            console.print(f"node {node} is not a member; its process is being stopped")
            return
        if before.member(node) is None:
            raise SessionError(f"node {node} is not a member; members are {', '.join(map(str, before.nodes))}")
        if len(before.voters) <= 4 and node in before.voters:
            raise SessionError(
                f"cannot remove a node: only {len(before.voters)} nodes vote; Byzantine agreement needs 4: add one "
                "first"
            )
        await change_members(client, lambda members: _without(members, node))
        if not client.is_remote:
            _dismiss(session, node)
        console.print(f"node {node} was removed; voters are {', '.join(map(str, _newest(client).voters))}")
        if client.is_remote:
            console.print(f"stop the process of node {node} on its host")


def _refuse_if_joined(session: Session, remedy: str) -> None:
    if session.is_joined:
        raise SessionError(f"each host of this swarm has its own key, so this command does not apply; {remedy}")


async def _started_by_hand(client: SwarmClient, nodes: list[int]) -> list[int]:
    """Return the ids in `nodes` whose processes respond."""
    responds = await asyncio.gather(*map(client.reach, nodes))
    return list(compress(nodes, responds))


async def _until(condition: Callable[[], bool], what: str) -> None:
    if not await wait_until(condition, TIMEOUT_S):
        raise SessionError(f"{what}: timed out after {TIMEOUT_S:g} s; see the event log of the monitor")


def _want(session: Session, nodes: tuple[int, ...]) -> None:
    state = session.running()
    if state is None:
        raise SessionError("the supervisor is not running; restart the session with `tradetui attach`")
    session.want_nodes(nodes)
    os.kill(state.supervisor_pid, signal.SIGUSR1)


def _dismiss(session: Session, node: int) -> None:
    _want(session, tuple(each for each in session.wanted_nodes() if each != node))
    session.set_fault(node, Fault.NONE)  # A later node with this id must not inherit the injected fault.


def _runs(session: Session, node: int) -> bool:
    state = session.read_swarm()
    return state is not None and any(
        process.name == f"node-{node}" and process.state == "running" for process in state.processes
    )


def _with(before: Membership, member: Member) -> Membership:
    rows = {each.node: each for each in before.members} | {member.node: member}
    return Membership(tuple(rows[node] for node in sorted(rows)), before.roster)


def _without(before: Membership, node: int) -> Membership:
    after = Membership(tuple(each for each in before.members if each.node != node), before.roster)
    if not after.voters:
        raise MembershipError("the last voter cannot be removed")
    return after


def _newest(client: SwarmClient) -> ReplicaStatus:
    replicas = [status.replica for status in client.snapshot().nodes if status.replica is not None]
    return max(replicas, key=lambda replica: (replica.epoch, replica.commit_index))


def _commit_index(client: SwarmClient, node: int) -> int:
    status = next((each for each in client.snapshot().nodes if each.node == node), None)
    return status.replica.commit_index if status is not None and status.replica is not None else 0


def _is_near(client: SwarmClient, node: int) -> bool:
    return _commit_index(client, node) >= max(1, _newest(client).commit_index - NEAR_ENTRIES)
