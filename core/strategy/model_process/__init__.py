"""Runs a fitted strategy in a child process of its node, the model process.

A thread would not do: a compiled training loop holds the GIL, and a fit can crash or exhaust the memory, on all nodes
at once. A model need not be picklable, so it stays in the child, which runs `signals` too.
"""
