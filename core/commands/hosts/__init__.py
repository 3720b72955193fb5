"""The commands that set up a swarm on several hosts, run it unattended, and contact its members."""
