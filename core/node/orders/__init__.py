"""What the leader knows about orders under way: their backlog at the gateway, and their time to the fill."""
