"""Keeps the swarm trading as one while its nodes' fits end at different times; see docs/internals/plans.md."""
