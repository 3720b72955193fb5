"""The code that `core/timing/probe/trial.py` runs in a forked copy of the program. Standard library only, Python
3.9."""
