"""The parts of `core.client.alerting`: what to report, the queue, the other recorders, and webhooks."""
