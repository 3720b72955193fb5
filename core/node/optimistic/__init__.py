"""Optimistic execution in one round: an entry is replicated while the opinions on it are gathered."""
