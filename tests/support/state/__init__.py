"""Builders of the replicated state and its log entries."""
