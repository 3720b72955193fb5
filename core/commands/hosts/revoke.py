"""`tradetui revoke`: removes a member, and says what the operator must still do."""

from __future__ import annotations

import argparse
import asyncio

from rich.console import Console

from core.commands.hosts.admitting import revoke
from core.commands.hosts.common import say
from core.commands.hosts.founding import known_members
from core.commands.session_argument import running_session
from core.exchanges.connectors.live_venue import needs_leave
from core.session.store import Session


def run_revoke(arguments: argparse.Namespace, console: Console) -> int:
    session = running_session(arguments.session)
    asyncio.run(revoke(session, arguments.name))
    console.print(f"revoked {arguments.name}")
    advise_after_revoking(session, arguments.name)
    return 0


def advise_after_revoking(session: Session, revoked: str) -> None:
    if revoked.startswith("gateway"):
        say(f"{revoked} may still hold the venue's keys; if its host is not yours any more, revoke them at the venue")
    if revoked.startswith("operator") and needs_leave(session.settings()):
        say(
            f"a gateway whose only permit is from {revoked} stops within seconds; sign another with `tradetui permit`, "
            "and pass it to `tradetui start --permit` or `tradetui service --start --permit` on each gateway's host"
        )
    if revoked.startswith("operator") and len(known_members(session).roster.of_role("operator")) == 1:
        say("only one operator is left; admit another, or losing that machine leaves nobody to control the swarm")
