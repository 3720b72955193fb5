"""Keeps an instrument from influencing a user's strategy before its first price."""
