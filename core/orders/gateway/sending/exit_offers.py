"""Remembers the exits or stop orders that this gateway has signed, so that it sends no others, and none twice."""

from __future__ import annotations

from collections.abc import Callable


class ExitOffers:
    """The latest encoded `GatewayBatch` that each node received. Using one of them voids all."""

    def __init__(self, last_firing: Callable[[], int]) -> None:
        """`last_firing` returns the sequence number of the latest report with which a stop fired."""
        self._last_firing = last_firing
        self._by_node: dict[int, tuple[bytes, int]] = {}
        self._used: tuple[tuple[int, int], bytes] | None = None
        self.known_firing = 0
        """What `last_firing` returned when the batch in use was signed."""

    def add(self, node: int, payload: bytes) -> None:
        self._by_node[node] = (payload, self._last_firing())

    def use(self, place: tuple[int, int], payload: bytes) -> bool:
        """Return whether the orders of `payload` may be sent. `place` is its log index and its index in that entry."""
        offered = dict(self._by_node.values())
        if payload in offered:
            self._by_node.clear()
            self._used = (place, payload)
            self.known_firing = offered[payload]
        return self._used == (place, payload)
