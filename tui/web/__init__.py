"""The server of `tradetui serve`, and what a web page may see and do."""
