"""Reads kept steps for the signals screen: `reader` serves a swarm (`live`) and a recording alike."""
