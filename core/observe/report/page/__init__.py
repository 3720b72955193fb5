"""The page that opens every report on a loop's speed: the conclusion, what each key did, and the profile.

Its sections need only cycles, a table of results and a profile, so a swarm, a program and an export share them.
"""
