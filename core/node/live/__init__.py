"""The parts of `core.node.live_prices` that exchange no messages with other nodes."""
