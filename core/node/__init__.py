"""A swarm node: it runs cycles while it leads, judges proposals, votes, and serves operators' requests."""

from net.former_names import forward

# Release 0.1 had `core.node` as a module; its names remain importable.
__getattr__ = forward("core.node.node")
