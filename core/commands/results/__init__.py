"""The commands that read a session's records: `verify`, `pnl`, `report`, `compare` and `export`."""
