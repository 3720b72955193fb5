"""Keeps the swarm trading as one while its nodes' fits end at different times.

docs/internals/consensus.md has the rule. A node begins the fit for the oldest step that can still be decided. A
follower without the model refuses that model's plan, and takes no part in comparing it. A report of a finished fit
counts only while signatures follow it, so a false one delays a stop by one attempt.

A postponed live step still prices its orders from the close, so they may not fill. If a step of a recording is
interrupted and must wait for a fit, the orders that were already decided can expire, and are not decided again.
"""
