"""Pattern matching in a node, which must stay responsive meanwhile."""
