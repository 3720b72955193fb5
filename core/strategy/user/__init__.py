"""What surrounds a user's strategy: the history that it sees, and the checks of its answers and its state."""
