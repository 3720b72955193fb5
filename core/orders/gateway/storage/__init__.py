"""How the order journal is stored: rows with checksums, the archive of settled orders, and read-only access."""
