"""Dialogs that open over the monitor: help, tour, settings and confirmations."""
