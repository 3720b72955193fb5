"""Predicts the effect of a key before it is pressed, for the adviser and the projections."""
