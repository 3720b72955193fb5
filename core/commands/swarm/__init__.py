"""The commands that run a swarm, observe it, or change it while it trades."""
