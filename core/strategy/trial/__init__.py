"""Tries a new session's strategies in a child process, before anything is traded."""
