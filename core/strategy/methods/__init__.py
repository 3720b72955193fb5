"""The two ways from a step's analysis to its orders: the built-in agents, and a user's strategy.

`Trader` chooses one when it is built. Both follow `interface.Method`.
"""
