"""The past bars on which a live strategy is fitted."""
