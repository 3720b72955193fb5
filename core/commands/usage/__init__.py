"""How the command line parses its arguments and explains itself: errors, help and shell completion."""
