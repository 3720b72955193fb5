"""What every node, gateway and recorder does for commands that run on another host."""
