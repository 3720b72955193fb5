"""The replicated state that every node derives from the log: portfolio, limits and signed changes."""
