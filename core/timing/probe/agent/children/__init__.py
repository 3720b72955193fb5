"""Decides whether a child process may be the bot."""
