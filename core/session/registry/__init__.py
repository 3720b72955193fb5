"""Knows this user's sessions, wherever their folders are: what each trades, on which account, and whether it runs.

`account` identifies an account without storing a secret. `index` keeps one lasting entry for each session that was
started. `processes` finds running swarms in the process table, and `swarms` combines these sources. `overlap`
finds swarms on one account, and `stranded` stops those that have lost their folder or their supervisor.

The scope is one home directory, so swarms under another `TRADETUI_HOME` are unknown. `tradetui kill` imports this
package before it halts, so nothing here may import pydantic.
"""
