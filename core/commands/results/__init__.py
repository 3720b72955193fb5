"""The commands that read a session's records: `pnl`, `report`, `compare` and `export`."""
