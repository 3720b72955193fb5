"""Looks at work that lasts long, a few times per second. `core/observe/program/hangs.py` decides whether it is overdue.

`lookout` reports the cycles in progress, and the calls that `untimed` finds outside them. `threads` tells what a thread
is doing, and `branches` follows the tasks that a cycle awaits at once.
"""
