"""Support for a user's strategy: its price history, a trial import, and checks of its results and its state."""
