"""Keeps steps for the signals screen. Trading reads none of this data.

Life of a signal

1. When the leader has planned a step, `core/strategy/explain/facts.py` takes references to its intermediate results.
2. `steps` follows the step's decisions, fills, late vetoes and exits in the log.
3. After the cycle, `keeper` has a thread explain the step (`core/strategy/explain/reasoning.py`) and write it to the
   `store`. It also pushes the step to the recorder (`core/observe/recorder/signals_table.py`). A failure causes only a
   warning.
4. While the screen is open, `core/observe/client/signals/live.py` asks every node for the step, and merges their
   copies.
5. Live and in a replay, `core/observe/client/signals/reader.py` unpacks the step and computes the DTW alignment, and
   `core/observe/client/signals/outcomes.py` derives each outcome and its reasons. `tui/actions/signals.py` passes them
   to the panels in `tui/widgets/signals/`.
"""
