"""`python -m tests.bench monitor` and `timers`: what the monitor, the recorder, span timers and their export cost."""
