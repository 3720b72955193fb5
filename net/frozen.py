"""Dataclasses that are frozen for the type checker alone.

Python makes an instance of a frozen dataclass five times as slowly as one of another: it checks each field that it
sets. A swarm makes thousands in a cycle. So the modules whose classes are made most take `dataclass` from here: mypy
refuses an assignment to a field as before, and at run time there is no check.
"""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from dataclasses import dataclass
else:

    def dataclass(cls: Any = None, /, *, frozen: bool = False, eq: bool = True, **options: Any) -> Any:
        """Wrap `dataclasses.dataclass`: a frozen class compares, hashes and copies as usual, but is not enforced."""
        return dataclasses.dataclass(cls, eq=eq, unsafe_hash=frozen and eq, **options)


__all__ = ["dataclass"]
