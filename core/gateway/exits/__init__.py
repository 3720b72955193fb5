"""Prices the exits that are sent between two bars of a live market (`core.state.exits`)."""
