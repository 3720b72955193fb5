"""Reads what went wrong with the user's code while the nodes stopped, for the command that stopped them."""

from __future__ import annotations

from core.model.records import Severity
from core.model.text.plain_text import plain
from core.session.store import Session


def read_exit_problems(session: Session, since_ns: int) -> list[str]:
    """Return a line for each distinct warning that this host's nodes have recorded since the Unix time `since_ns`."""
    events, _ = session.read_events()
    nodes: dict[str, list[str]] = {}
    for event in events:
        if event.time_ns >= since_ns and event.severity is Severity.WARNING and event.source.startswith("node-"):
            nodes.setdefault(event.text, []).append(event.source)
    return [plain(f"{', '.join(sorted(names))}: {text}") for text, names in nodes.items()]
