"""The parts of `core.gateway.reconcile` that compare orders, and find the owner's trades by hand."""
