"""Lets a new session take over what earlier sessions on its account left open.

`recognition` compares the account's API keys, `account` locks it, and `predecessors` finds its sessions. `books` reads
what each held, including the last entries that `unmarked` finds, and `settling` looks up its open orders at the venue.
`inheritance` checks the result against the account, and `downtime` against the closes since. `opening` builds the new
session's first state, in the units that `positions` converts to. `stop_books` follows the stop orders of an earlier
session, and `adoption` fits those that rest into the new one. `operator_changes` carries lowered limits over.
`core.commands.swarm.successor` runs these steps, asks the user, and moves the ownership with
`core.runtime.session.takeover`.
"""
