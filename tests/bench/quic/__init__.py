"""`python -m tests.bench quic`: our QUIC endpoint against other transports, and the effect of its settings."""
