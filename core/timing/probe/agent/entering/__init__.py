"""The entry of the probe into a process that is starting."""
