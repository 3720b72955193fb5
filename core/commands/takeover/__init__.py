"""Lets a new session take over what earlier sessions on its account left open.

`predecessors` finds those sessions, `books` reads what each held, and `settling` looks up its open orders at the venue.
`inheritance` checks the result against the account, and `opening` converts it to the new session's units.
`new_session` runs these steps, and moves the ownership with `core.runtime.session.takeover`.
"""
