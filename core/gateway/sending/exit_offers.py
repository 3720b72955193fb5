"""Remembers the exits that this gateway has priced, so that it sends no others, and none twice."""

from __future__ import annotations


class ExitOffers:
    """The latest encoded `ExitBatch` that each node received. Using one of them voids all."""

    def __init__(self) -> None:
        self._by_node: dict[int, bytes] = {}
        self._used: tuple[tuple[int, int], bytes] | None = None

    def add(self, node: int, payload: bytes) -> None:
        self._by_node[node] = payload

    def use(self, place: tuple[int, int], payload: bytes) -> bool:
        """Return whether the orders of `payload` may be sent. `place` is its log index and its index in that entry."""
        if payload in self._by_node.values():
            self._by_node.clear()
            self._used = (place, payload)
        return self._used == (place, payload)
