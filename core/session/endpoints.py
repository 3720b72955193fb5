"""Derives transport settings and listen addresses from a swarm's settings and roster."""

from __future__ import annotations

from core.session.settings import Settings
from core.session.store import GATEWAY_ID, SessionError, gateway_name, is_gateway
from net.identity import IdentityError, Roster, RosterEntry, parse_address
from net.transport.loopback import host_port, is_loopback
from net.transport.settings import LOOPBACK_DATAGRAM_BYTES_MAX, PeerEvent, TransportSettings
from net.transport.udp import parse_links


def timer_scale(settings: Settings) -> float:
    """Return the factor for heartbeat intervals and timeouts: `election_timeout_ms` over its default, at least 1."""
    default_ms: float = Settings.model_fields["election_timeout_ms"].default
    return max(1.0, settings.election_timeout_ms / default_ms)


def transport_settings(settings: Settings) -> TransportSettings:
    """Return the transport settings of nodes and gateways. Toggles are applied separately, as they change.

    On emulated links the timeouts grow by several round trips.
    """
    links = parse_links(settings.link)
    slowest_s = max(
        model.delay_s + model.jitter_s + model.transmission_s(LOOPBACK_DATAGRAM_BYTES_MAX)
        for model in (links.default, *links.pairs.values())
    )
    patience = timer_scale(settings)
    return TransportSettings(
        heartbeat_s=0.1 * patience,
        links=links,
        loopback_datagram_bytes=LOOPBACK_DATAGRAM_BYTES_MAX,
        congestion_control=settings.congestion_control,
        dead_after_s=0.5 * patience + 8 * slowest_s,
        monitor_dead_after_s=3.0 + 8 * slowest_s,
        unanswered_dial_s=1.0 * patience + 8 * slowest_s,
    )


def monitor_transport_settings(push_interval_s: float) -> TransportSettings:
    """Return a monitor's transport settings. Pushes arrive every `push_interval_s`, so it needs few heartbeats."""
    return TransportSettings(heartbeat_s=1.0, dead_after_s=max(1.0, 2.5 * push_interval_s))


def listen_address(entry: RosterEntry, listen: str | None, *, has_joined: bool = False) -> tuple[str, int]:
    """Return the address that a process listens on: `listen` (`host:port`) if given, or else its roster address.

    So that no port is exposed by accident, a non-loopback address needs both `--listen` and a non-loopback address in
    the roster. A host that `has_joined` chose its address when it joined, and needs no `--listen`. Raises SessionError.
    """
    if entry.address is None:
        raise SessionError(f"the roster gives {entry.name} no address to listen on")
    listed = host_port(*entry.address)
    if listen is None:
        if not is_loopback(entry.address[0]) and not has_joined:
            raise SessionError(
                f"{entry.name}: the roster lists {listed}, which is not loopback; to accept connections from other "
                f"machines, add --listen {listed}"
            )
        return entry.address
    try:
        wanted = parse_address(listen)
    except IdentityError as error:
        raise SessionError(f"--listen: {error}") from error
    if not is_loopback(wanted[0]) and is_loopback(entry.address[0]):
        raise SessionError(
            f"--listen {listen}: the roster lists {entry.name} at {listed}, which other machines cannot"
            " reach; set its address with `tradetui keys roster` first"
        )
    return wanted


def peer_name(peer: int) -> str:
    """Return the name of a node or the gateway for use in messages."""
    if peer == GATEWAY_ID:
        return "the gateway"
    return gateway_name(peer) if is_gateway(peer) else f"node {peer}"


def refusal(event: PeerEvent, roster: Roster) -> str:
    """Return the message that reports a refused connection.
    A peer that has not authenticated is identified only by its address, or by the member that has that address."""
    from net.transport.link import HandshakeRefusal  # imports QUIC, which most users of this module do not need

    if event.peer is not None:
        return f"link to {peer_name(event.peer)} refused: {event.reason}"
    member = next((each.id for each in roster if each.address and each.address == event.address), None)
    place = host_port(*event.address) if event.address else "an unknown address"
    whose = place if member is None else f"the address of {peer_name(member)}"
    hint = ""
    if event.reason == HandshakeRefusal.NO_PROOF:
        hint = f"; {'perhaps a monitor that' if member is None else 'perhaps it'} was killed or paused"
    return f"link from {whose} refused: {event.reason}{hint}"
