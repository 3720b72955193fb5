"""The attributes that a strategy declares with `remembered`.

A strategy's instance never owns these values. Before each call they are decoded from bytes (`attributes`, `codec`), and
afterwards encoded again, so a backtest and a restarted node see the same objects. In a swarm the bytes belong to the
log (`core.model.state.remembered`), and `core.orders.takeover.remembered` passes them to the next session.
"""
