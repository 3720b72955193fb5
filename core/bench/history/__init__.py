"""`tradetui bench history`: what a long past costs the gateway, `verify` and the disk."""
