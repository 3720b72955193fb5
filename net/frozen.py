"""Dataclasses that are frozen only for the type checker.

Creating an instance of a frozen dataclass is five times slower than of a plain one, because Python checks each field as
it is set, and a swarm creates thousands per cycle. Modules with frequently created classes therefore import `dataclass`
from here: mypy still rejects an assignment to a field, but there is no check at run time.
"""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from dataclasses import dataclass
else:

    def dataclass(cls: Any = None, /, *, frozen: bool = False, eq: bool = True, **options: Any) -> Any:
        """Like `dataclasses.dataclass`, but `frozen=True` only makes instances hashable and does not block writes."""
        return dataclasses.dataclass(cls, eq=eq, unsafe_hash=frozen and eq, **options)


__all__ = ["dataclass"]
