"""A node's store for the notes that recorders exchange (`core.client.notify.peers`). The node never parses them."""

from __future__ import annotations

from typing import Final

from net.bounded import KIB
from net.identity import member_id

NOTE_BYTES_MAX: Final = 192 * KIB
NOTES_MAX: Final = 16


class NoteBoard:
    """The latest note of each sender."""

    def __init__(self) -> None:
        self._notes: dict[int, bytes] = {}

    def exchange(self, sender: int, note: object) -> dict[str, object]:
        """Store a note, and return the response that holds the earlier notes. Raises ValueError."""
        if not isinstance(note, bytes) or len(note) > NOTE_BYTES_MAX:
            raise ValueError(f"a recorder's note must be at most {NOTE_BYTES_MAX:,} bytes")
        earlier = list(self._notes.values())
        self._notes.pop(member_id(sender), None)
        self._notes[member_id(sender)] = note
        if len(self._notes) > NOTES_MAX:
            del self._notes[next(iter(self._notes))]
        return {"notes": earlier}
