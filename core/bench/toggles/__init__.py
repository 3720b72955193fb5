"""`tradetui bench toggles`: measures each toggle under the condition that it is designed for."""
