"""The examples of docs/guides/hosts.md, for the tests that run them."""

from __future__ import annotations

import re
import textwrap

from tests.support.paths import REPOSITORY

PAGE = REPOSITORY / "docs" / "guides" / "hosts.md"


def documented(part: str) -> str:
    """Return the one command of docs/guides/hosts.md that contains `part`."""
    page = PAGE.read_text(encoding="utf-8")
    blocks = "".join(re.findall(r"```console\n(.*?)```", page, re.DOTALL))
    (line,) = (each.strip() for each in re.sub(r"\\\n\s*", "", blocks).splitlines() if part in each)
    return line


def documented_settings() -> str:
    """Return the page's settings file."""
    (block,) = re.findall(r"```toml\n(.*?)```", PAGE.read_text(encoding="utf-8"), re.DOTALL)
    return textwrap.dedent(block)
