"""Script interpreters, planted bugs and a virtual network for the simulation tests."""
