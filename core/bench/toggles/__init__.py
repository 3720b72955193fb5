"""`tradetui bench toggles`: each toggle under the condition that it is made for."""
