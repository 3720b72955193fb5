"""Fake connectors, scripted exchanges and builders for tests of the gateway."""
