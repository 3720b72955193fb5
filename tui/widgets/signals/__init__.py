"""The panels of screen 7, and their wording."""
