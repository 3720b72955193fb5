"""A bot's one ledger: its fills, transfers and closing prices since its first start, over all its sessions.

Call `read_ledger` of `core.observe.ledger.chain`, which returns a `Ledger` of `core.observe.ledger.totals`.
"""
