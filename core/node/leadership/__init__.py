"""The parts of a leader besides its loop: toggle changes, reports, exits, stops, its pace and when it resigns."""
