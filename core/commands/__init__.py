"""The arguments and handlers of every `tradetui` command that needs no screen."""
