"""Session directories, recordings and experiments for tests that need no swarm."""
