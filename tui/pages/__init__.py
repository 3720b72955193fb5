"""The detail pages that Enter opens on a row."""
