"""Speaks the exchanges' order protocols, as a client in `connectors` and as a server in `local`.

It imports only the base (`model`, `market`, `session` and `timing`).
"""
