"""Classifies captions, the short texts that name the conditions under which cycles ran.

Captions are stored as text in recordings and experiment logs, so the words with which each kind begins are fixed.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import Enum

from core.model.conditions import CAPTION_PREFIX


class CaptionKind(Enum):
    FAULT = "fault: "
    """A fault that was injected into a node."""
    CONDITION = CAPTION_PREFIX
    """The condition that an operator injected into the whole swarm."""
    LINK = "links "
    """The setting `link`, which delays or limits the links between the members."""
    OVERLOAD = "overloaded machine"
    NUMPY_KERNELS = "numpy kernels"
    """Some kernels were not compiled yet."""
    SETTING = ""

    @classmethod
    def of(cls, caption: str) -> CaptionKind:
        return next(kind for kind in cls if caption.startswith(kind.value))

    def among(self, captions: Iterable[str]) -> list[str]:
        return [caption for caption in captions if self.of(caption) is self]


def is_injected(caption: str) -> bool:
    """Return whether a caption names a node's fault, or a setting that injects delays or errors."""
    return CaptionKind.of(caption) is CaptionKind.FAULT or "(injected)" in caption
