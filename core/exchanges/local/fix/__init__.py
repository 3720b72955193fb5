"""The embedded exchange's FIX 4.4 interface."""
