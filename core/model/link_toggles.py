"""The toggles `s`, `x` and `z`, which every process applies to its own links."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import Any, Protocol

from core.model.toggles import Serialization, Toggles
from net.wire.kinds import CodecKind


class Links(Protocol):
    """The switches of a `net.transport.endpoint.Endpoint`."""

    def set_codec(self, kind: CodecKind) -> None: ...
    def set_multiplexing(self, on: bool) -> None: ...
    def set_zero_rtt(self, on: bool) -> None: ...


@dataclass(frozen=True, slots=True)
class LinkToggles:
    """The toggles that control sending. Receivers accept every setting, so the ends of a link may switch separately."""

    serialization: Serialization
    stream_multiplexing: bool
    zero_rtt: bool

    @classmethod
    def of(cls, toggles: Toggles) -> LinkToggles:
        return cls(toggles.serialization, toggles.stream_multiplexing, toggles.zero_rtt)

    @classmethod
    def from_dict(cls, values: dict[str, Any]) -> LinkToggles:
        """Undo `to_dict`. Raises KeyError, TypeError or ValueError for other values."""
        serialization = Serialization(values["serialization"])
        return cls(serialization, bool(values["stream_multiplexing"]), bool(values["zero_rtt"]))

    def to_dict(self) -> dict[str, Any]:
        return asdict(self)

    def apply(self, links: Links) -> None:
        links.set_codec(CodecKind[self.serialization.name])
        links.set_multiplexing(self.stream_multiplexing)
        links.set_zero_rtt(self.zero_rtt)
