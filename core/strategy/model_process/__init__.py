"""Runs a fitted strategy in a child process of its node, the model process.

A thread would not do: a compiled training loop holds the GIL, and a fit can crash or exhaust the memory, on all nodes
at once. A model need not be picklable, so it stays in the child, which runs `signals` too.

Rounding depends on the number of threads, so the child gets the thread counts of the command that started the swarm, as
a backtest would. The systemd units set them to 1, so that hosts with different numbers of cores agree.
"""
