"""Reads market data files: recognises their format and columns, checks them and builds a recording."""
