"""Responds to the nodes' requests other than those for orders and stops, one module for each kind.

`core.orders.gateway.process` dispatches them. Orders go to `core.orders.gateway.order_desk`, and stops to
`core.orders.gateway.stops.desk`. A standby also records what the nodes report here, but only the active gateway prices
exits, plays bars and is audited.
"""
