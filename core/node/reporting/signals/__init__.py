"""Keeps steps for the signals screen: `steps` follows the log, `store` is the file, and `keeper` connects them."""
