"""The `tuning` row of `tradetui doctor`: the optional system calls that a swarm must do without on this machine."""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor

from core.commands.launch.forking import can_fork
from core.session.process.process_care import give_way
from net.transport.loopback import family_of, loopback
from net.transport.settings import TransportSettings
from net.transport.socket_tuning import set_buffers, set_no_delay


def describe_tuning() -> str:
    """Try each optional call, and return the consequences of those that are unavailable."""
    missing = []
    # The policy belongs to the calling thread, so the other checks are not affected.
    with ThreadPoolExecutor(1) as thread:
        if not thread.submit(give_way).result():
            missing.append("no batch scheduling, so the monitor and the recorder may preempt a node")
    if not can_fork():
        missing.append("no pidfd, so a swarm starts more slowly")
    try:
        missing += _refused_socket_options()
    except OSError as error:
        missing.append(f"socket options cannot be tested ({error.strerror})")
    return "; ".join(missing) or "batch scheduling, pidfd and socket options are available"


def _refused_socket_options() -> list[str]:
    refused = []
    with socket.socket(family_of(loopback()), socket.SOCK_DGRAM) as udp:
        if not set_buffers(udp, TransportSettings().socket_buffer_bytes):
            refused.append("no large socket buffers, so bursts may need retransmission")
    with socket.socket(family_of(loopback()), socket.SOCK_STREAM) as tcp:
        if not set_no_delay(tcp):
            refused.append("no TCP_NODELAY, so orders may be delayed")
    return refused
