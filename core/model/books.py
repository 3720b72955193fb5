"""Whether the swarm's books, which are the log's positions and cash, equal the account at the venue."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class BooksState(StrEnum):
    EQUAL = "equal"
    """The last comparison found no difference, apart from what the user keeps aside."""
    DIFFERENT = "different"
    """Two comparisons in a row found the same difference, which is not corrected yet, or there is a `surplus`."""
    UNKNOWN = "unknown"
    """The venue is away or reports no balances, an order is in doubt, or a difference is not confirmed yet."""


@dataclass(frozen=True, slots=True)
class BooksCheck:
    """The result of the active gateway's latest comparison of the books with the account."""

    state: BooksState = BooksState.UNKNOWN
    differences: tuple[str, ...] = ()
    """Each lasting difference in words, such as `0.5 BTCUSDT less`, seen from the account."""
    surplus: tuple[str, ...] = ()
    """What the account holds beyond the books, and the session neither books nor was told to keep aside."""

    @property
    def warning(self) -> str:
        """A sentence about the lasting differences; empty if there are none."""
        if self.state != BooksState.DIFFERENT:
            return ""
        if not self.differences:
            return (
                f"the account holds {', '.join(self.surplus)} than the swarm's books; this session cannot tell that "
                "from what you held before it began, and will not trade it"
            )
        found = f"the account holds {', '.join(self.differences)} than the swarm's books"
        return f"{found}; `tradetui kill` lets the gateway correct them"  # it needs a time without orders in flight
