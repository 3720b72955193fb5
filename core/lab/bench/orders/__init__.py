"""`tradetui bench orders`: the order path and the matching engine."""
