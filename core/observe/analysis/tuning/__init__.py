"""The search for the fastest setting, which `tradetui tune` and the monitor's key T share."""
