"""The files of a user's strategy, which a session copies."""
