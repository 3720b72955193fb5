"""The connector for FIX 4.4."""
