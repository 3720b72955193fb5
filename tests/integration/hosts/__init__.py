"""Swarms whose members run on hosts of their own, in network namespaces."""
