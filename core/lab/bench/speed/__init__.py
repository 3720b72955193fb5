"""`tradetui bench cycles`, `against` and `calls`: the cost of a cycle, also against another installation."""
