"""A member's part in a profile of the cycle. `core.observe.client.profile` describes the whole."""
