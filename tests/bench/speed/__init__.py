"""The subjects `cycles` and `against`: the cost of a cycle, also against another installation."""
