"""Whose signatures a gateway accepts while the roster changes. Its parts share these dicts, which change in place."""

from __future__ import annotations

from net.transport.roster.chain import RosterChain


class Signers:
    """Public keys by roster id."""

    def __init__(self, chain: RosterChain) -> None:
        self._chain = chain
        self.operators: dict[int, bytes] = {}
        """The current operators."""
        self.of_limits: dict[int, bytes] = {}
        """Former operators too: what the log has decided stays in force when its signer is revoked. A revoked key
        cannot add to that, because it has no link and the log refuses its changes."""
        self.of_trading: dict[int, bytes] = {}
        """The same, with the present and former gateways."""
        self.has_standby = False
        self.update()

    def update(self) -> None:
        """Follow the chain's current roster."""
        roster = self._chain.roster
        self.operators.clear()
        self.operators.update((entry.id, entry.public_key) for entry in roster.of_role("operator"))
        self.of_limits.update(self._chain.keys_ever("operator"))
        self.of_trading.update(self.of_limits | self._chain.keys_ever("gateway"))
        self.has_standby = len(roster.of_role("gateway")) > 1
