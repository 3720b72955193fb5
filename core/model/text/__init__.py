"""Formats figures for people, and makes outside text safe to show."""
