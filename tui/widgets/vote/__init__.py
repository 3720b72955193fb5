"""The panels of screen 3 that show who votes, and one measured round."""
