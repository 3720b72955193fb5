"""Measures single rounds of voting, message by message.

Life of a measured vote

1. `core/node/reporting/rounds/sampler.py` keeps each node's events around a sampled round. On request,
   `core/node/reporting/rounds/events.py` labels the messages; a new type of consensus message needs a label there.
2. `core/observe/client/rounds.py` requests this `evidence`, for screen 3 or for the recording
   (`core/observe/recorder/rounds.py`).
3. `transfers` pairs sends with receipts, and `causal_chain` counts the message delays. `assembly` puts everything on
   the leader's clock, as the round that a monitor draws (`model`).
"""
