"""Lets a new session take over the books of earlier sessions.

`recognition` compares the account's API keys, `account` locks it, and `predecessors` finds its sessions; `stated`
stands in for these on paper. `earlier` collects what one session passes on: `books` reads what it held,
including the last entries that `unmarked` finds, and `settling` looks up its open orders at the venue. `dropped`
refuses to leave a position behind. `inheritance` merges the results, and `opening` builds the new session's first
state, in the units that `positions` converts to. `stop_books` follows the stop orders of an earlier session, and
`adoption` fits those that rest into the new one, as `doubts` does with orders in doubt. `controls` carries limits
and parameters over.
`core.commands.swarm.successor` runs these steps, asks the user, and moves the ownership with
`core.session.store.takeover`.
"""
