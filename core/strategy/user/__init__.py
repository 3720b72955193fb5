"""Support for a user's strategy: its price history, its time limits, and checks of its results and its state."""
