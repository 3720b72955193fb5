"""Makes a gateway's links follow the swarm's toggles `s`, `x` and `z`."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from pathlib import Path

from core.model.messages import pack, unpack
from core.model.toggles import Links, LinkToggles
from net.consensus.membership import byzantine_faults
from net.storage.files import replace_file


class GatewayToggles:
    """Applies the link toggles that f + 1 voters report, since one of them is honest. The gateway reads no log."""

    def __init__(self, links: Links, first: LinkToggles, file: Path) -> None:
        """`file` keeps the toggles over a restart, because a gateway must accept 0-RTT before any node can report it.

        `first` applies if the file is missing or damaged, until the nodes have connected.
        """
        self._links, self._file = links, file
        self._reported: dict[int, LinkToggles] = {}
        self._current = first
        with suppress(OSError, KeyError, TypeError, ValueError):
            self._current = LinkToggles.from_dict(unpack(file.read_bytes()))
        self._current.apply(links)

    def hear(self, node: int, toggles: LinkToggles, voters: Collection[int]) -> None:
        """Record a node's toggles. Raises OSError if a change cannot be stored; it applies nevertheless."""
        self._reported[node] = toggles
        agreeing = sum(self._reported.get(voter) == toggles for voter in voters)
        if toggles != self._current and node in voters and agreeing > byzantine_faults(len(voters)):
            self._current = toggles
            toggles.apply(self._links)
            replace_file(self._file, pack(toggles.to_dict()))

    def forget(self, node: int) -> None:
        """Drop the report of a disconnected node, which may be outdated by the time it returns."""
        self._reported.pop(node, None)
