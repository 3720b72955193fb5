"""Finds the files that a user's strategies use, and copies them into a session with their layout."""
