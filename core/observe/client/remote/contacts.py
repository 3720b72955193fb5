"""Finds out which members respond, and sends them requests: directly, or through a node if they are recorders."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from typing import Any, Final

import msgspec

from core.model.messages import Control
from core.model.rules import NEWEST_RULES
from core.model.text.plain_text import without_controls
from core.observe.client.link import REACH_S, SwarmLink
from core.session.process.waiting import wait_until
from core.session.store import SessionError
from net.bounded import shorten
from net.identity import RosterEntry
from net.transport.loopback import host_port

RESPONSE_S: Final = 3.0


class _Greeting(msgspec.Struct):
    version: str
    nonce: bytes
    host: str
    recorders: list[int]
    rules_known: int = 1


@dataclass(frozen=True, slots=True)
class Contact:
    """A node, gateway or recorder, and the route by which requests reach it."""

    link: SwarmLink
    entry: RosterEntry
    host: str = ""
    via: int | None = None
    """The node that relays requests to a recorder."""
    version: str = ""
    nonce: bytes = b""
    recorders: tuple[int, ...] = ()
    """Ids of the recorders that are connected to this node."""
    problem: str = ""
    """Why the member cannot be sent requests; empty if it can."""
    is_outdated: bool = False
    """Whether the member has responded, and does not support this release's log version."""

    @classmethod
    def of(cls, link: SwarmLink, entry: RosterEntry, *, responds: bool) -> Contact:
        """Return the contact for a member to which no request has been sent yet."""
        host = host_port(*entry.address) if entry.address else ""
        return cls(link, entry, host, problem="" if responds else "it did not respond")

    @property
    def role(self) -> str:
        return self.entry.role if self.entry.role in ("node", "gateway") else "recorder"

    async def ask(self, kind: Control, values: dict[str, Any], timeout_s: float = RESPONSE_S) -> dict[str, Any]:
        """Return the member's response. Raises SessionError if there is none, or it is a refusal."""
        if self.via is None:
            return await self.link.ask(self.entry.id, kind, values, timeout_s)
        relayed = {"to": self.entry.id, "kind": kind, "values": values}
        return await self.link.ask(self.via, Control.RELAY, relayed, timeout_s)


async def contact_members(link: SwarmLink) -> list[Contact]:
    """Return every node, gateway and recorder of a connected link's swarm, in this order."""
    await wait_until(link.epochs, REACH_S)
    known: dict[int, Contact] = {}
    while new := [entry for entry in link.members() if entry.id not in known]:  # a later report may name more
        known |= {each.entry.id: each for each in await asyncio.gather(*(_dial(link, entry) for entry in new))}
    contacts = [known[entry.id] for entry in link.members()]
    recorders = {
        each.name: Contact(link, each, problem="no node that responded is connected to it")
        for each in link.roster
        if each.name.startswith("recorder")
    }
    leader = link.snapshot().leader
    for node in sorted(contacts, key=lambda each: each.entry.id != leader):  # prefer a follower to the busy leader
        for entry in filter(None, map(link.roster.get, node.recorders)):
            recorders[entry.name] = Contact(link, entry, via=node.entry.id)
    return [*contacts, *await asyncio.gather(*(_greet(recorders[name]) for name in sorted(recorders)))]


async def _dial(link: SwarmLink, entry: RosterEntry) -> Contact:
    return await _greet(Contact.of(link, entry, responds=await link.reach(entry.id)))


async def _greet(contact: Contact) -> Contact:
    if contact.problem:
        return contact
    try:
        told = msgspec.convert(await contact.ask(Control.MEMBER, {}), _Greeting)
    except (SessionError, msgspec.ValidationError):
        return replace(contact, problem="it is connected but did not take the request")
    host, version = (shorten(without_controls(text), 64) for text in (contact.host or told.host, told.version))
    return replace(
        contact,
        host=host,
        version=version,
        nonce=told.nonce,
        recorders=tuple(told.recorders),
        is_outdated=told.rules_known < NEWEST_RULES,
    )
