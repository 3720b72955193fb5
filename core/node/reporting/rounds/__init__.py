"""A node's samples of rounds of voting, from which clients assemble diagrams (`core.timing.rounds`)."""
