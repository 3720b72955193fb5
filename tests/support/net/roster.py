"""Builds roster entries."""

from __future__ import annotations

from net.identity import (
    RosterEntry,
)


def entry(identity_id: int, role: str = "node", **changes: object) -> RosterEntry:
    values = {"id": identity_id, "name": f"n{identity_id}", "role": role, "public_key": bytes([identity_id]) * 32}
    return RosterEntry(**(values | changes))  # type: ignore[arg-type]
