"""Orders in doubt: those that the venue may or may not have received."""
