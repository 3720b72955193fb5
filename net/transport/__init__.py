"""QUIC between members: endpoint, peers, links, framing, tickets."""

from net.former_names import forward

# Keeps the names of the former `net.transport` module importable.
__getattr__ = forward("net.transport.settings")
