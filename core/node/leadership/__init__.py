"""The policies of a leader: when it resigns, and when it slows a demonstration down."""
