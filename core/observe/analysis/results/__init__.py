"""What each key did: measures the settings that have run, and arranges them as the table of results."""
