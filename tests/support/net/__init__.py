"""Endpoints, consensus cores and messages for tests of `net`."""
