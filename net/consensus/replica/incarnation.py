"""Identifies the disk that a node votes from, using the log and a marker stored elsewhere."""

from __future__ import annotations

import secrets
from pathlib import Path

from net.consensus.membership import INCARNATION_BYTES
from net.storage.files import sync_file, sync_folder
from net.storage.log import DurableLog
from net.storage.records import IncarnationRecord, encode_record


def first_incarnation(public_key: bytes) -> bytes:
    """Return the incarnation of a node that is admitted with a new key.

    Its id may once have been another node's. The incarnation keeps it from voting in that node's epochs as it replays
    the log.
    """
    return public_key[:INCARNATION_BYTES]


def claim_incarnation(log: DurableLog, marker: Path, first: bytes = b"") -> bool:
    """Give an empty `log` its first record; whether it is empty although this node ran before, so that it was lost.

    The first log of a node is the one that the membership names from the start (the incarnation `first`). A later empty
    one is another disk: what was voted from the first is forgotten, and a fresh incarnation says so to everybody until
    the membership names it. `marker` is a file that must not share the fate of the log, such as one beside the key.
    """
    if log.read_all():
        lost = False
    else:
        lost = marker.exists()
        log.append(encode_record(IncarnationRecord(secrets.token_bytes(INCARNATION_BYTES) if lost else first)))
        log.sync()
    if not marker.exists():
        # The record comes first: a crash between the two leaves a log that nobody takes for lost.
        marker.parent.mkdir(parents=True, exist_ok=True)
        with marker.open("wb") as file:
            sync_file(file.fileno())
    # Also where a process made it that was killed before this: a power cut must not take it away again.
    sync_folder(marker.parent)
    return lost
