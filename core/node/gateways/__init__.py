"""A node's dealings with the gateways: appointing the one that may send orders, and exchanging messages with all."""
