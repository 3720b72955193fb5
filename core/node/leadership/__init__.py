"""The parts of a leader besides its loop: toggle changes, reports, resignation and the slowing of a demonstration."""
