"""Identifies the disk that a node votes from, using the log and a marker stored elsewhere."""

from __future__ import annotations

import secrets
from pathlib import Path

from net.consensus.membership import INCARNATION_BYTES
from net.storage.files import sync_file, sync_folder
from net.storage.log import DurableLog, LogDamaged
from net.storage.records import IncarnationRecord, encode_record


def first_incarnation(public_key: bytes) -> bytes:
    """Return the disk identifier (incarnation) of a node that is admitted with a new key.

    The node's id may have belonged to an earlier node. A distinct incarnation keeps the new node from voting in the
    earlier node's epochs while it replays the log.
    """
    return public_key[:INCARNATION_BYTES]


def claim_incarnation(log: DurableLog, marker: Path, first: bytes = b"") -> bool:
    """Write a disk identifier (incarnation) to `log` if it is empty; return whether the node lost an earlier log.

    A node's first log gets the incarnation `first`, which the membership lists from the start. A later empty log means
    a new disk without the earlier votes. That disk gets a random incarnation, so the node cannot vote until it is
    readmitted. The file `marker` records that the node has run; it must outlive the log, so put it next to the key.
    """
    if log.read_all():
        lost = False
    else:
        lost = marker.exists()
        log.append(encode_record(IncarnationRecord(secrets.token_bytes(INCARNATION_BYTES) if lost else first)))
        log.sync()
    _mark(marker)  # The record is written first, so that a crash between the two writes does not look like a lost log.
    return lost


def is_log_damaged(path: Path) -> bool:
    """Return whether the log of a stopped node fails its checksums. Any other error is no evidence of damage."""
    try:
        if path.exists():
            DurableLog(path, "none").close()
    except OSError as error:
        return isinstance(error, LogDamaged)
    return False


def retire_log(path: Path, marker: Path) -> Path:
    """Move a stopped node's log aside, and return its new path. Raises OSError.

    The node then counts as one that lost its disk. It cannot contradict a vote that it has forgotten, because it votes
    again only in a later epoch, which lists its new incarnation.
    """
    _mark(marker)  # Without the marker, the node would take its empty log for its first, and vote at once.
    kept = path.replace(path.with_suffix(".damaged"))
    sync_folder(path.parent)
    return kept


def _mark(marker: Path) -> None:
    if not marker.exists():
        marker.parent.mkdir(parents=True, exist_ok=True)
        with marker.open("wb") as file:
            sync_file(file.fileno())
    # Sync even if the marker exists: its creator may have been killed before the sync, and a power cut would lose it.
    sync_folder(marker.parent)
