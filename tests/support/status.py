"""Reads a swarm's status as `tradetui status --json` writes it."""

from typing import Any

from core.commands.hosts.status import query_status
from core.session.store import Session


async def read_status(session: Session) -> dict[str, Any]:
    document, _ = await query_status(session)
    return document
