"""One step from a strategy's answer to proposals, without I/O. The swarm and the backtest both run this code.

It works on Python lists, one instrument at a time: for small markets that is several times faster than numpy calls.
"""
