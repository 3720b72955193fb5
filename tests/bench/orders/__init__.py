"""`python -m tests.bench orders`: the order path and the matching engine."""
