"""The entry point of the command line, the commands that open the monitor, and the generated reference."""
