"""Crash-safe storage: atomic file writes, the durable log, and the format of its votes and entries."""
