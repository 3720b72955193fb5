"""What the monitor's keys do. `MonitorApp` holds one object per subject, which owns that subject's state."""
