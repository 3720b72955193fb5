"""The table of results in words, for screen 2, exports and reports."""
