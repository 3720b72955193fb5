"""Stores the evidence of misbehaviour that consensus found against other nodes, and summarises it per culprit."""

from __future__ import annotations

import json
import time
from pathlib import Path
from typing import Final

from core.model.node_status import Accusation

KEPT_PER_CULPRIT: Final = 16
"""Pieces of evidence written to disk per culprit. Later ones are only counted, except the first that has a proof."""


class Accusations:
    """Stores evidence that other nodes misbehaved, by culprit.

    The file has one JSON object per line: time_ns, culprit, reason, proof (hexadecimal).
    """

    def __init__(self, file: Path) -> None:
        """Load the evidence that this node stored before it restarted, skipping damaged lines."""
        self._file = file
        self._found: dict[int, Accusation] = {}
        self._written: dict[int, int] = {}
        for line in file.read_text(encoding="utf-8").splitlines() if file.exists() else ():
            try:
                row = json.loads(line)
                self._count(int(row["culprit"]), str(row["reason"]), bytes.fromhex(row["proof"]))
            except (ValueError, KeyError, TypeError):
                continue
            self._written[int(row["culprit"])] = self._written.get(int(row["culprit"]), 0) + 1

    def add(self, culprit: int, reason: str, proof: bytes) -> bool:
        """Record a piece of evidence; return whether it is the first against `culprit`, or the first with a proof.

        `proof` is empty or has been verified by consensus (`net.consensus.simplex.votes`). Raises OSError if the file
        cannot be written.
        """
        before = self._found.get(culprit)
        after = self._count(culprit, reason, proof)
        news = before is None or after.proven > before.proven
        written = self._written.get(culprit, 0)
        if news or written < KEPT_PER_CULPRIT:
            self._written[culprit] = written + 1
            row = {"time_ns": time.time_ns(), "culprit": culprit, "reason": reason, "proof": proof.hex()}
            with self._file.open("a", encoding="utf-8") as file:
                file.write(json.dumps(row) + "\n")
        return news

    def all(self) -> tuple[Accusation, ...]:
        return tuple(self._found[culprit] for culprit in sorted(self._found))

    def _count(self, culprit: int, reason: str, proof: bytes) -> Accusation:
        """Count one piece of evidence against `culprit`. Keep the first proven reason, or else the first reason."""
        before = self._found.get(culprit)
        proven = bool(proof)
        if before is None:
            after = Accusation(culprit, reason, proven, 1)
        elif proven and not before.proven:
            after = Accusation(culprit, reason, True, before.count + 1)
        else:
            after = Accusation(culprit, before.reason, before.proven, before.count + 1)
        self._found[culprit] = after
        return after
