"""The page's last section: what else its reader must not miss."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import accumulate
from typing import Final

from core.model.text.plain_text import counted
from core.observe.report.evidence import CYCLES_READ
from core.observe.report.layout import Items, Section

WORDS_MAX: Final = 160


def unread_cycles_notes(cycles_recorded: int) -> list[str]:
    """Return a note if the recording has more cycles than a report reads."""
    note = f"The stages' times come from the last {CYCLES_READ:,} of the {cycles_recorded:,} recorded cycles."
    return [note] if cycles_recorded > CYCLES_READ else []


def notes_sections(notes: Sequence[str]) -> list[Section]:
    """Return `notes`, which come most important first. Those that would overfill the page are folded."""
    words = accumulate(len(note.split()) for note in notes)
    fitting = max(1, sum(total <= WORDS_MAX for total in words))
    rest = tuple(notes[fitting:])
    sections = (
        Section("Worth knowing", (Items(tuple(notes[:fitting])),) if notes else ()),
        Section(counted(len(rest), "more note"), (Items(rest),) if rest else (), is_folded=True),
    )
    return [section for section in sections if section.blocks]
