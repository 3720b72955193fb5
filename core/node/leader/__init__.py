"""What a node does while it leads. Start reading at `loop`, which runs one `cycle` after another.

With a user's strategy on a recording, the leader runs in lockstep, so that the trades do not depend on timing. It calls
the strategy only when the previous step's fills are in the log (`settlement`), and followers judge its proposals only
when they have applied the log that far (`core.node.log_progress`).
"""
