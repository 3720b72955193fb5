"""Polls the policy in `core.node.resignation` with the node's state, and hands over the leadership when it says so."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from typing import Final

from core.model.records import Severity
from core.node.agreement import Agreement
from core.node.gateways.links import GatewayLinks
from core.node.gossip import NodeGossip
from core.node.resignation import ResignationPolicy
from core.state.machine import SwarmState

CHECK_INTERVAL_S: Final = 0.25


async def resign_when_unfit(
    policy: ResignationPolicy,
    state: SwarmState,
    agreement: Agreement,
    gossip: NodeGossip,
    gateways: GatewayLinks,
    event: Callable[[Severity, str], None],
) -> None:
    """Gossip whether this node reaches the gateway, and resign when `policy` requires. Runs on every node."""
    while True:
        await asyncio.sleep(CHECK_INTERVAL_S)
        reaches_gateway = gateways.reaches_gateway()
        gossip.publish_gateway_link(reaches_gateway)
        due = policy.check(
            time.monotonic(),
            leads=agreement.leads(),
            reaches_gateway=reaches_gateway,
            voters=state.membership.voters,
            connected=gossip.peers_with_gateway_link(),
        )
        if due is not None:
            event(Severity.WARNING, f"resigning as leader: {due.reason}")
            # These errors mean that a handover or an epoch change is in progress. The policy retries if needed.
            with contextlib.suppress(RuntimeError, ValueError):
                agreement.shell.resign(due.successor)
