"""The pages of the manual, with their links, anchors and pictures."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

from tests.support.paths import REPOSITORY

DOCS = REPOSITORY / "docs"
SCREENSHOTS = REPOSITORY / "screenshots"
PAGES = sorted(DOCS.rglob("*.md"))
ALL_PAGES = [
    *PAGES,
    REPOSITORY / "README.md",
    REPOSITORY / "CHANGELOG.md",
    REPOSITORY / "CONTRIBUTING.md",
    *sorted(REPOSITORY.glob("tests/**/*.md")),
]
_LINK = re.compile(r"\]\((?!https?:)([^)#\s]*)(?:#([^)\s]+))?\)")


def prose(page: Path) -> str:
    """Return the page without its code blocks."""
    return re.sub(r"```.*?```", "", page.read_text(encoding="utf-8"), flags=re.DOTALL)


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub gives the page's headings. It numbers those that repeat."""
    headings = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    counts = Counter(re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings)
    return {*counts, *(f"{name}-{number}" for name, count in counts.items() for number in range(1, count))}


def links(page: Path) -> list[tuple[Path, str]]:
    """Return the target and the anchor, which may be empty, of each local link and picture."""
    return [((page.parent / (path or page.name)).resolve(), anchor) for path, anchor in _LINK.findall(prose(page))]


def resolves(target: Path, anchor: str) -> bool:
    return target.exists() and (not anchor or anchor in anchors(target))


def used_screenshots() -> set[str]:
    """Return the names of the files in `screenshots/` that some page shows."""
    return {target.name for page in ALL_PAGES for target, _ in links(page) if target.parent == SCREENSHOTS.resolve()}
