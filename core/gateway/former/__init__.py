"""The interfaces of releases 0.1 and 0.2. A gateway process uses none of this."""
