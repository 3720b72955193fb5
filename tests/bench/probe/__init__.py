"""`python -m tests.bench probe`: what the probe of `tradetui profile` costs the program that it times."""
