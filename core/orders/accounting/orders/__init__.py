"""Reads and checks all orders of a session, in bounded memory: from journals, archives and the nodes' copies."""
