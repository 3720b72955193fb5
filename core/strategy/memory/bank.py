"""The ReasoningBank: a memory of closed trades ("lessons"), searched by similarity of the market situation.

Lessons are stored in SQLite and mirrored in arrays; a search reads only the arrays. A lesson holds the situation and
the agents' votes at the time the trade was opened, so `observe` keeps these for recent steps.
"""

from __future__ import annotations

import contextlib
import hashlib
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.model.state.portfolio import ClosedTrade
from core.strategy.memory.file import LessonFile, MemoryFileError, Row
from kernels.nearest import VectorStore
from kernels.step.weighing import rate_agents, rate_side

_CAPACITY_MIN: Final = 32
_VICTIMS: Final = 256


@dataclass(frozen=True, slots=True)
class BankConfig:
    capacity: int = 10_000
    """Maximum number of stored trades ("lessons"), both in the file and in memory."""
    observed_steps: int = 1_024
    """Number of recent steps whose market situations are kept. A trade that is held longer is not stored."""
    typical_profit_bps: float = 150.0
    """Scale of a trade's outcome, which is tanh(profit / typical_profit_bps)."""
    minimum_profit_bps: float = 5.0
    """A trade with a smaller profit or loss than this is not stored."""

    def __post_init__(self) -> None:
        if self.capacity < _CAPACITY_MIN or self.observed_steps < 1 or self.typical_profit_bps <= 0:
            raise ValueError(
                f"invalid {self}: capacity must be at least {_CAPACITY_MIN}, and observed_steps and "
                "typical_profit_bps must be positive"
            )


class ReasoningBank:
    """One node's memory of closed trades. It is not thread-safe; use it only from the trading thread."""

    def __init__(
        self, path: Path, instruments: int, dimensions: int, agents: int = 6, config: BankConfig | None = None
    ) -> None:
        """Open and load the file. Raises `core.strategy.memory.file.MemoryFileError` if it cannot be used."""
        self.config = config or BankConfig()
        self.agents = agents
        capacity = self.config.capacity
        self._situations = VectorStore(capacity, dimensions)
        self._votes = np.zeros((capacity, agents), np.float32)
        self._side = np.zeros(capacity, np.int8)
        self._outcome = np.zeros(capacity, np.float32)
        self._serial = np.full(capacity, -1, np.int64)
        self._hits = np.zeros(capacity, np.int64)
        self._keys: dict[bytes, int] = {}
        self._key_of: list[bytes] = [b""] * capacity
        self._count = 0
        self._next_serial = 0
        self._digest = 0
        self._victims: list[int] = []
        self._unsaved: dict[int, Row] = {}
        """Trades that `absorb` added and that are not in the file yet, keyed by their row in the arrays."""
        steps = self.config.observed_steps
        self._observed_step = np.full(steps, -1, np.int64)
        self._observed = np.zeros((steps, instruments, dimensions), np.float32)
        self._observed_votes = np.zeros((steps, instruments, agents), np.float32)
        self._file = LessonFile(path, self.config.capacity, dimensions, agents)
        self._load()

    def __len__(self) -> int:
        return self._count

    @property
    def digest(self) -> bytes:
        """A 16-byte digest of the set of stored trades, independent of their order."""
        return self._digest.to_bytes(16, "big")

    @property
    def problem(self) -> str:
        """The error message if the last SQLite checkpoint of the memory's file failed; otherwise empty."""
        return self._file.problem

    @property
    def is_saved(self) -> bool:
        """Whether every stored trade is also in the file."""
        return not self._unsaved

    def close(self) -> None:
        """Bring the file up to date and close it."""
        with contextlib.suppress(MemoryFileError):  # `learn` reports a file that cannot be written
            self.learn(())
        self._file.close()

    def observe(self, step: int, situations: NDArray[np.float32], votes: NDArray[np.float64]) -> None:
        """Record each instrument's situation vector and the agents' votes, [instruments, agents], at `step`."""
        at = step % self.config.observed_steps
        self._observed_step[at] = step
        self._observed[at] = situations
        self._observed_votes[at, :, : votes.shape[1]] = votes
        if votes.shape[1] < self.agents:
            self._observed_votes[at, :, votes.shape[1] :] = 0.0

    def vector_search(
        self, situations: NDArray[np.float32], k: int = 8
    ) -> tuple[NDArray[np.int64], NDArray[np.float32]]:
        """Return the k most similar lessons for each situation, best first: int64[n, k] indices, float32[n, k] cosines.

        `situations` is float32[n, d] with unit rows. The search is exact. If there are fewer than k lessons, the result
        is padded with index -1 and similarity 0. Raises ValueError unless k is 1 to 64.
        """
        if not 1 <= k <= 64:
            raise ValueError(f"vector_search: the number of neighbours is k = {k}; must be 1 to 64")
        queries, found = np.asarray(situations, np.float32), min(k, self._count)
        if found == k:
            return self._situations.most_similar(queries, self._count, k)
        indices = np.full((len(queries), k), -1, np.int64)
        similarity = np.zeros((len(queries), k), np.float32)
        if found:
            indices[:, :found], similarity[:, :found] = self._situations.most_similar(queries, self._count, found)
        return indices, similarity

    def trajectory_lookup(self, indices: NDArray[np.int64], similarity: NDArray[np.float32]) -> Trajectories:
        """Return the stored trades that `vector_search` found, and count a use of each, which delays its eviction."""
        similarity = np.maximum(similarity, 0, dtype=np.float32)
        used = indices
        if np.minimum.reduce(indices, None, initial=0) < 0:
            known = indices >= 0
            used, indices, similarity = indices[known], indices * known, similarity * known
        np.add.at(self._hits, used, 1)
        return Trajectories(similarity, self._votes.take(indices, 0), self._side[indices], self._outcome[indices])

    def learn(self, closed_trades: Sequence[ClosedTrade]) -> None:
        """Store a lesson for each winning or losing trade, judged by realised profit after fees, in one transaction.

        Only the last `capacity // 4` trades are considered. Raises `core.strategy.memory.file.MemoryFileError` if the
        file cannot be written; nothing is stored then.
        """
        rows = self._lessons(closed_trades)
        if rows or self._unsaved:
            self._file.write([*self._unsaved.values(), *rows])
            self._unsaved.clear()
            self._put(rows)

    def absorb(self, closed_trades: Sequence[ClosedTrade]) -> None:
        """Store trades like `learn`, but defer writing them until the next `learn`, so that no cycle waits for
        SQLite."""
        rows = self._lessons(closed_trades)
        self._put(rows)
        for row in rows:
            self._unsaved[row[0]] = row

    def _lessons(self, closed_trades: Sequence[ClosedTrade]) -> list[Row]:
        """Return a row, with its slot, for each new trade that is worth storing."""
        config, observed_step = self.config, self._observed_step.item
        found: dict[bytes, tuple[ClosedTrade, float, int]] = {}
        for trade in closed_trades[-(config.capacity // 4) :]:
            at = trade.opened_step % config.observed_steps
            profit_bps = 1e4 * trade.profit / trade.entry_value if trade.entry_value > 0 else 0.0
            if observed_step(at) != trade.opened_step or abs(profit_bps) < config.minimum_profit_bps:
                continue
            # The key identifies the trade, so that replaying the log does not store it twice.
            text = f"{trade.opening_order}|{trade.closing_order}|{trade.instrument}|{trade.closing_trade_id}"
            key = hashlib.blake2b(text.encode(), digest_size=16).digest()
            if key not in self._keys and key not in found:
                found[key] = trade, profit_bps, at
        rows: list[Row] = []
        for slot, (key, (trade, profit_bps, at)) in zip(self._slots(len(found)), found.items(), strict=True):
            seen = self._observed[at, trade.instrument].tobytes(), self._observed_votes[at, trade.instrument].tobytes()
            money = trade.entry_value, trade.exit_value, trade.fees, trade.profit
            what = trade.instrument, trade.opened_step, trade.closed_step, trade.side, trade.quantity
            rows.append((slot, self._next_serial + len(rows), key, *what, *money, profit_bps, *seen))
        return rows

    def _slots(self, count: int) -> list[int]:
        """Return `count` different rows to store trades in: free rows first, then those of the least valuable
        trades."""
        slots = [] if self._victims else list(range(self._count, min(self._count + count, self.config.capacity)))
        while len(slots) < count:
            self._victims = self._victims or self._worth_least(slots)
            slots.append(self._victims.pop())
        return slots

    def _worth_least(self, taken: list[int]) -> list[int]:
        """Return the rows to evict next, with the first to evict at the end of the list.
        They are the trades in the older half of the memory that have the smallest outcomes and the fewest uses."""
        serials = self._serial[: self._count]
        older = serials.argpartition(self._count // 2)[: self._count // 2]
        older = older[~np.isin(older, taken)]
        worth = np.abs(self._outcome[older]) * (1.0 + self._hits[older])
        if len(older) > _VICTIMS:
            is_candidate = worth <= np.partition(worth, _VICTIMS)[_VICTIMS]
            older, worth = older[is_candidate], worth[is_candidate]
        # Halve the use counts, so that recent uses matter most at the next eviction.
        self._hits >>= 1
        victims: list[int] = older[np.lexsort((serials[older], worth))[:_VICTIMS]][::-1].tolist()
        return victims

    def _put(self, rows: Sequence[Row]) -> None:
        """Copy `rows` into the arrays that are searched. No two rows may have the same slot."""
        if not rows:
            return
        slots, serials, keys, _, _, _, sides, *_, profits_bps, situations, votes = zip(*rows, strict=True)
        for slot, key in zip(slots, keys, strict=True):
            if self._keys.pop(self._key_of[slot], None) is not None:
                self._digest ^= int.from_bytes(self._key_of[slot])
            self._keys[key], self._key_of[slot] = slot, key
            self._digest ^= int.from_bytes(key)
        at = np.array(slots)
        self._situations[at] = np.frombuffer(b"".join(situations), np.float32).reshape(len(rows), -1)
        self._votes[at] = np.frombuffer(b"".join(votes), np.float32).reshape(len(rows), -1)
        self._outcome[at] = np.tanh(np.array(profits_bps) / self.config.typical_profit_bps)
        self._side[at], self._serial[at], self._hits[at] = sides, serials, 0
        self._count = max(self._count, max(slots) + 1)
        self._next_serial = max(self._next_serial, max(serials) + 1)

    def _load(self) -> None:
        rows = self._file.load()
        if rows and max(row[0] for row in rows) >= len(rows):
            # A reduced capacity left gaps. Renumber the slots so that they run from 0 to count - 1.
            rows = [(slot, *row[1:]) for slot, row in enumerate(rows)]
            self._file.write(rows, moved=True)
        self._put(rows)


# How the trades of similar situations change the weight of each agent.
#
# Follows the retrieve, judge, distil loop of "ReasoningBank: Scaling Agent Self-Evolving with Reasoning Memory" (arXiv
# 2509.25140), with trades in place of language-model trajectories. Success is realised profit after fees.


@dataclass(frozen=True, slots=True)
class Trajectories:
    """The k most similar past trades for each of n market situations. Missing trades are padded with similarity 0."""

    similarity: NDArray[np.float32]
    """Cosine similarity, [queries, neighbours]; 0 for padding and for negative cosines."""
    votes: NDArray[np.float32]
    """Each agent's vote when the trade was opened, [queries, neighbours, agents]."""
    side: NDArray[np.int8]
    """Each trade's side, [queries, neighbours]: +1 long, -1 short."""
    outcome: NDArray[np.float32]
    """Each trade's tanh(profit after fees / `BankConfig.typical_profit_bps`), [queries, neighbours]."""


STRENGTH: Final = 0.75
"""How far the multiplier of an agent's weight moves from 1 if all similar trades agree."""
PRIOR: Final = 2.0
"""Evidence (sum of similarities) at which the memory has half its full effect."""
MULTIPLIER_MIN: Final = 0.4
MULTIPLIER_MAX: Final = 1.6


def _checked(trajectories: Trajectories) -> tuple[NDArray[Any], ...]:
    """Return the four arrays in the kernels' types. Raises ValueError if their shapes differ."""
    similarity, votes = np.asarray(trajectories.similarity, np.float32), np.asarray(trajectories.votes, np.float32)
    sides, outcomes = np.asarray(trajectories.side, np.int8), np.asarray(trajectories.outcome, np.float32)
    if not similarity.shape == votes.shape[:-1] == sides.shape == outcomes.shape:
        raise ValueError(f"trajectories: the votes {votes.shape} must be [n, k, agents], and the other arrays [n, k]")
    return similarity, votes, sides, outcomes


def verdict(trajectories: Trajectories) -> NDArray[np.float64]:
    """Return a multiplier for each agent's weight, float64[n, agents]; 1.0 if there are no similar trades.

    An agent was right if it voted for the side that would have made money: the trade's side if the trade won, the other
    side if it lost. The similarity-weighted mean of this score, shrunk by a prior, sets the multiplier.
    """
    trades = _checked(trajectories)
    multipliers = np.empty(trades[1].shape[::2])
    rate_agents(*trades, STRENGTH, PRIOR, MULTIPLIER_MIN, MULTIPLIER_MAX, multipliers)
    return multipliers


def record_of_side(
    trajectories: Trajectories, side: NDArray[np.int8]
) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """Rate `side`, int8[n], by the similar past trades that took the same side.

    Return their mean outcome (0 if there are none) and the sum of their similarities, each float64[n].
    """
    similarity, _, sides, outcomes = _checked(trajectories)
    if len(side) != len(sides):
        raise ValueError(f"{len(side)} sides given for the trajectories of {len(sides)} situations")
    record = np.empty((2, len(side)))
    rate_side(similarity, sides, outcomes, np.asarray(side, np.int8), record)
    return record[0], record[1]
