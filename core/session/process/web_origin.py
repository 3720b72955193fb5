"""Parses web origins: the `Host` and `Origin` headers, and the entries of the setting `serve_proxies`."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

_ORIGIN: Final = re.compile(r"(?:(https?)://)?([a-z0-9_.-]+|\[[0-9a-f:.]+\])(?::([0-9]{1,5}))?")
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}


class WebOrigin(NamedTuple):
    """`[SCHEME://]NAME[:PORT]` in lower case. An IPv6 address keeps its brackets."""

    scheme: str
    """`http` or `https`; empty if not given."""
    name: str
    port: int | None

    def covers(self, origin: WebOrigin) -> bool:
        """Return whether this pattern matches `origin`.
        A pattern without a scheme matches http and https. A missing port means the scheme's default port."""
        default = _DEFAULT_PORTS.get(origin.scheme)
        return (
            default is not None
            and self.scheme in ("", origin.scheme)
            and (self.name, self.port or default) == (origin.name, origin.port or default)
        )

    def __str__(self) -> str:
        return f"{self.scheme and f'{self.scheme}://'}{self.name}{f':{self.port}' if self.port else ''}"


def parse_origin(text: str) -> WebOrigin | None:
    """Parse `[SCHEME://]NAME[:PORT]`; return None for anything else."""
    found = _ORIGIN.fullmatch(text.lower())
    if found is None or not 0 < int(found[3] or 1) <= 0xFFFF:
        return None
    return WebOrigin(found[1] or "", found[2], int(found[3]) if found[3] else None)


def parse_proxies(text: str) -> tuple[WebOrigin, ...]:
    """Parse the proxies' origins, separated by commas or spaces. Raises ValueError naming the invalid entry."""
    proxies = []
    for entry in text.replace(",", " ").split():
        origin = parse_origin(entry.removesuffix("/"))
        if origin is None:
            raise ValueError(
                f"invalid proxy {entry!r}: expected NAME, NAME:PORT or https://NAME[:PORT], without a path or wildcard"
            )
        proxies.append(origin)
    return tuple(proxies)
