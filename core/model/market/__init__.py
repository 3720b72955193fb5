"""A market's instruments, their units and their order rules."""
