"""The connection to a running swarm: for monitors, commands, the recorder and exports."""
