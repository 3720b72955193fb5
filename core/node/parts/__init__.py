"""The parts from which `core.node.node` assembles a node, and its background tasks."""
