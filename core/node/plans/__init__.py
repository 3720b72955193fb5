"""Makes a node sign only the plan that it has computed itself; docs/internals/consensus.md has the argument.

The leader sends its plan with its request for opinions (`leading`). A follower plans the same step from the
same log entry (`bases`, `own_plans`) and compares (`numbers`). If it differs, it asks the other followers who is wrong
(`poll`). Start reading at `check`.
"""
