"""The books and the orders of one step, for the built-in agents and for a user's strategy alike.

The code works on Python lists, one instrument at a time: for small markets that is faster than numpy calls.
"""
