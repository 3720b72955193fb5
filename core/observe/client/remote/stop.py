"""Stops the members of a swarm over the network, in the order in which a supervisor would."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Final

from core.model.messages import Control
from core.observe.client.link import SwarmLink
from core.observe.client.remote.contacts import Contact, contact_members
from core.session.hosts.service import stop_order
from core.session.process.waiting import wait_until
from core.session.store import SessionError

STOP_S: Final = 60.0
"""How long a member may take to end; a gateway waits for its orders in flight."""


async def stop_members(link: SwarmLink, say: Callable[[str], None]) -> list[str]:
    """Stop every member, report each to `say`, and return the names of those that may still be running.

    Recorders get the request first, so that they raise no alerts, and exit by themselves after the other members. Nodes
    stop before gateways, so that no decision is left without a gateway. The active gateway stops before the standby,
    because the first gateway to exit stops an embedded venue.
    """
    contacts = await contact_members(link)
    standby = {each.id for each in link.snapshot().gateways if each.state == "standby"}
    left = []
    for role, is_standby in (("recorder", False), ("node", False), ("gateway", False), ("gateway", True)):
        stage = [each for each in contacts if each.role == role and (each.entry.id in standby) == is_standby]
        for contact, problem in zip(stage, await asyncio.gather(*map(_stop, stage)), strict=True):
            done = "stops after the other members" if role == "recorder" else "stopped"
            say(f"{contact.entry.name}: {f'not stopped: {problem}' if problem else done}")
            left += [contact.entry.name] if problem else []
    return left


async def _stop(contact: Contact) -> str:
    """Return why the member did not stop, or an empty string."""
    if contact.problem:
        return contact.problem
    link, entry = contact.link, contact.entry
    try:
        await contact.ask(Control.STOP, {"signature": link.identity.sign(stop_order(entry.public_key, contact.nonce))})
    except SessionError as error:
        # A supervisor stops all members on its host when one of them gets the request.
        return "" if link.has_left(entry.id) else str(error)
    has_ended = await wait_until(lambda: contact.via is not None or not link.is_linked(entry.id), STOP_S)
    return "" if has_ended else f"it accepted the order, but still runs after {STOP_S:g} s"
