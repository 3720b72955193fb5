"""Connectors to exchanges, one folder per protocol, and the checks that run before live trading."""
