"""Access to the operating system that must not disturb the program."""
