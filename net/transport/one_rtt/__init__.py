"""A fast path that reads and builds a QUIC connection's steady-state packets without aioquic's general code."""
