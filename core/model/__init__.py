"""What every process must compute alike: types, messages, units, and the state that the log replicates.

It imports nothing else of `core`.
"""
