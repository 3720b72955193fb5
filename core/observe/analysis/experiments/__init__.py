"""Estimates for comparing two settings or sessions: ratios of means, and the time to the fill."""
