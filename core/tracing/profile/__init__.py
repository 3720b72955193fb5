"""A member's part in a profile of the cycle. `core.client.profile` describes the whole."""
