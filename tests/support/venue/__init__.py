"""The embedded exchange, set up for tests with and without sockets."""
