"""Tries a new session's strategies in a child process, before anything is traded.

`check` decides which runs are needed and what their results mean. `process` follows one run, `child` is its entry
point, and `calls` runs the user's code in it. `inputs` prepares the bars, and `messages` is what both processes share.
"""
