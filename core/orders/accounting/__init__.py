"""Reads a session's logs and journals, and checks that they agree."""
