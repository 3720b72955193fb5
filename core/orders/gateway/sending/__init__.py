"""The queue of orders that wait for the venue, the rules that hold one back or deny it, and the timing of its end."""
