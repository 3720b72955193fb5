"""What a client shows of the fits of strategies with `fit_history` or `refit_every`."""
