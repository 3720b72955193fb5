"""Panels of the profile screen: the ranking of spans, their heat map and the flame graph."""
