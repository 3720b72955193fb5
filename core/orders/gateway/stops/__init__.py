"""Keeps an order at the venue for each stop that acts within the bar, or watches its level
(`core.model.state.stops`)."""
