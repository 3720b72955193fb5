"""Finds out why a cycle was slow.

`evidence` describes what each process records; in the swarm, `flight_recorder` records it. `selection` chooses the
cycles to explain. `timeline` gives each instant of a thread a cause, `critical_path` follows the swarm's messages from
process to process, and `verdict` compares the path with those of usual cycles. Only `flight_recorder` does I/O.
"""
