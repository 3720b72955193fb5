"""Sends alerts to a person: what to report, the queue, the other recorders, and webhooks."""
