"""The queue of orders that wait for the venue, and the timing of their ends."""
