"""`tradetui bench calls` and `against`: the cost of a cycle, also in comparison with another installation."""
