"""Simulated clusters of real replicas in virtual time, with all faults determined by one seed."""
