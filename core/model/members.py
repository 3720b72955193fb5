"""The roster ids and names of a session's members."""

GATEWAY_ID = 100
"""Roster id of the first gateway; further gateways follow it."""

OPERATOR_ID = 200

NODES_MAX = 10
"""Number of nodes that a session has keys and addresses for. Those beyond the first members can be admitted later."""

OPERATORS = 8
"""Maximum number of attached monitors that can take control. Each uses one operator identity."""

OBSERVER_ID = 300

OBSERVERS = 8
"""Number of observer identities. Each read-only monitor uses one, and so does the recorder."""

LOOPBACK = "127.0.0.1"


def is_gateway(member: int) -> bool:
    return GATEWAY_ID <= member < OPERATOR_ID


def gateway_name(gateway: int) -> str:
    """Return the name of a gateway's process, key and folder: `gateway`, then `gateway-1`."""
    return "gateway" if gateway == GATEWAY_ID else f"gateway-{gateway - GATEWAY_ID}"
