"""FIX 4.4: messages, sessions, their stores and their connections."""
