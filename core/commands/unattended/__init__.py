"""Commands for running without a person at the terminal."""
