"""The repeat check: repeats a sample of a strategy's steps as a live swarm might meet them, and explains a difference.

1. `sample` keeps some calls of a backtest. A trial has no backtest, so `rehearsal` makes the calls, in a child.
2. `check` passes the sample to a fresh process with another hash seed, in which `child` runs.
3. `replay` repeats the calls after restarts, with every `Variation` at once. Most strategies end here.
4. After a difference, `diagnosis` varies one thing at a time, and `wording` names the cause and the remedy.

In a child, `confinement` keeps the strategy from changing files and sending messages, and `clock` sets its time.
"""
