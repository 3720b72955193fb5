"""Shortens the start and the exit of a process. These modules are imported first, so they must import little."""
