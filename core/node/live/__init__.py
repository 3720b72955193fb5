"""A node's prices on a live market. Start reading at `prices`."""
