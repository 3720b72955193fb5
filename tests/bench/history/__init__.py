"""`python -m tests.bench history`: how a long order history affects the gateway, `verify` and disk space."""
