"""The swarms that CI runs with real processes. Each takes about half a minute, so a new one replaces an old one."""

REAL_SWARMS: dict[str, str] = {}
