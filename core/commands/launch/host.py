"""Which processes of a swarm belong on this host."""

from __future__ import annotations

from core.session.hosts.own_keys import joined_processes
from core.session.settings import Settings
from core.session.store import GATEWAY_ID, Session, gateway_name
from net.transport.loopback import host_port


def host_processes(session: Session, settings: Settings) -> tuple[str, ...]:
    """Return the names of the processes to run here, in the order in which they start."""
    if session.is_joined:
        return joined_processes(session, settings)
    gateways = [gateway_name(GATEWAY_ID + k) for k in range(settings.gateways)]
    members = [*gateways, *(f"node-{i}" for i in session.wanted_nodes())]
    records = bool(settings.recording_mb_max)
    if session.is_spread():
        current = {entry.name for entry in session.roster()}
        members = [name for name in members if name in current and session.key_file(name).exists()]
        records = records and any((session.directory / "keys").glob("observer-*.key"))
    venue = ["venue"] if "gateway" in members and not settings.venue_address else []
    return (*venue, *members, *(["recorder"] if records else []))


def own_address(session: Session, name: str) -> str | None:
    """Return the roster address on which process `name` should listen.

    Return None if it has none, or if the swarm is not a manually configured multi-host swarm.
    """
    if session.is_joined or not session.is_spread():
        return None
    entry = next((entry for entry in session.roster() if entry.name == name), None)
    return host_port(*entry.address) if entry is not None and entry.address is not None else None
