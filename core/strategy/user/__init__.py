"""Support for a user's strategy: its price history, its imports, and checks of its results and its state."""
