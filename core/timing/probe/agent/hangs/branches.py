"""Describes the tasks that a cycle awaits at once. Which of them finishes last, and is to blame, shows only later."""

from __future__ import annotations

from ..stacks import Frame
from ..waits import Places, task_wait

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def branches_of(tasks: dict[Any, list[Frame]], places: Places) -> list[tuple[int, int, int, str]]:
    """Return the fields of a `core.timing.causes.evidence.Branch` for each task that `awaited_tasks` has found."""
    branches = []
    owners: dict[int, int] = {}  # Each task's key, by the id of its innermost frame.
    for task, frames in tasks.items():
        key = hash((id(task), task.get_name()))  # A later task may get the same id.
        parent = next((owners[frame.id] for frame in frames if frame.id in owners), 0)
        if frames:
            owners.setdefault(frames[0].id, key)
        branches.append((key, parent, int(task_wait(frames, task)), places.name(frames)))
    return branches
