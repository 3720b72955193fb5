"""The service that every node, gateway and recorder offers to commands that run on another host."""
