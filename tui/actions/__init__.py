"""What the monitor's keys do, in one mixin of `MonitorApp` per subject."""
