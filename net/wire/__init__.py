"""The wire format: one set of messages and three codecs, distinguished by a fixed header."""
