"""Chooses the key to try next, for the screens and the report.

A small model is fitted to the present mean times, and estimates each key's effect. The estimates only rank the keys.
`tests/unit/core/analysis/adviser` checks that ranking against recordings of four nodes on two cores, each about 15 s
long, at full speed and with the built-in strategy. The model was tuned on eight of them, including the lossy link.

The model overrates `c` over slow links. Its estimate for `o` in Byzantine mode uses the formula for Raft, and has not
been checked against a measured gain. It does not foresee that a leader may still gather the opinions first, as it does
with a slow strategy.
"""
