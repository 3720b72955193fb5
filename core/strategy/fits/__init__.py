"""Fits of strategies that set `fit_history` or `refit_every`: their schedule, their bars and their seeds."""
