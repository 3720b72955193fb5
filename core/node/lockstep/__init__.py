"""Makes the trades of a user's strategy on a recording independent of timing.

The leader asks the strategy only when the previous step's orders have ended and their fills are in the log
(`settlement`), and followers judge its proposals only when they have applied the log that far (`log_progress`).
"""
