"""The report on a program under `tradetui profile`."""
