"""Whose signatures a gateway accepts while the roster changes. Its parts share these dicts, which change in place."""

from __future__ import annotations

from net.transport.roster.chain import RosterChain


class Signers:
    """The public keys that a gateway accepts, by roster id."""

    def __init__(self, chain: RosterChain) -> None:
        self._chain = chain
        self.operators: dict[int, bytes] = {}
        """The current operators."""
        self.of_limits: dict[int, bytes] = {}
        """Current and former operators: a committed change stays in force after its signer is revoked. A revoked key
        cannot make new changes, because it cannot connect and the log refuses them."""
        self.of_trading: dict[int, bytes] = {}
        """The signers of the trading state: current and former operators and gateways."""
        self.has_standby = False
        self.update()

    def update(self) -> None:
        """Update the keys from the chain's current roster."""
        roster = self._chain.roster
        self.operators.clear()
        self.operators.update((entry.id, entry.public_key) for entry in roster.of_role("operator"))
        self.of_limits.update(self._chain.keys_ever("operator"))
        self.of_trading.update(self.of_limits | self._chain.keys_ever("gateway"))
        self.has_standby = len(roster.of_role("gateway")) > 1
