"""An invented session for the monitor, and tools that drive the monitor and take pictures of it."""
