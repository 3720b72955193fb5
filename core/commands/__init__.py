"""The logic of the `tradetui` commands, without the user interface."""
