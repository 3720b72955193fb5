"""What a service manager and a monitoring system need from a process."""
