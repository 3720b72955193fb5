"""qh3's events arrive as aioquic's. `test_aioquic_versions.py` runs this on every supported version of aioquic."""

from __future__ import annotations

import time

from aioquic.quic import events

from net.identity import Identity
from net.transport.qh3_connection import Qh3Configurations, Qh3Connection
from net.transport.settings import TransportSettings

ADDRESS = ("127.0.0.1", 1)


def test_links_on_qh3_complete_a_handshake() -> None:
    ours, theirs = (Qh3Configurations(Identity.generate(node), TransportSettings(quic="qh3")) for node in (0, 1))
    dialler = Qh3Connection(configuration=ours.dialler(ADDRESS, 1, None), ack_delay_s=0.001)
    dialler.connect(ADDRESS, time.monotonic())
    acceptor = Qh3Connection(
        configuration=theirs.acceptor(ADDRESS),
        ack_delay_s=0.001,
        original_destination_connection_id=dialler.original_destination_connection_id,
    )
    received = []
    for sender, receiver in [(dialler, acceptor), (acceptor, dialler)] * 2:
        for data, _ in sender.datagrams_to_send(time.monotonic()):
            receiver.receive_datagram(data, ADDRESS, time.monotonic())
        received += iter(receiver.next_event, None)
    completed = [event.alpn_protocol for event in received if isinstance(event, events.HandshakeCompleted)]
    assert completed == ["tradetui/1", "tradetui/1"]
