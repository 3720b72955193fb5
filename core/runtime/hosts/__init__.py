"""What a process needs on one of several hosts: its own keys, its admission, and the current members."""
