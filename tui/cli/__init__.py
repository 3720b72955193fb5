"""The command line: argument parser, shell completion, generated reference, and the commands that open the monitor."""
