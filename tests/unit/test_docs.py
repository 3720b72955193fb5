"""The files, commands and links that the manual names exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from core.launch.sweep_run import read_spec, runs_of
from tests.support.paths import REPOSITORY
from tui.cli.reference import reference

PAGES = sorted((REPOSITORY / "docs").glob("*.md"))
NAMED = re.compile(r"`((?:core|net|kernels|tui|tests|docs|screenshots)/[\w./-]+\.\w+)`")
COMMAND = re.compile(r"`tradetui ([a-z]+)")
LINK = re.compile(r"\]\((?!https?:)([^)#\s]*)(?:#([^)\s]+))?\)")


def prose(page: Path) -> str:
    """Return the page without its code blocks."""
    return re.sub(r"```.*?```", "", page.read_text(encoding="utf-8"), flags=re.DOTALL)


def anchors(page: Path) -> set[str]:
    """Return the anchors that GitHub gives the page's headings."""
    headings = re.findall(r"^#+ (.*)$", prose(page), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}


@pytest.mark.slow
@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_every_file_and_command_that_a_page_names_exists(page):
    text = page.read_text(encoding="utf-8")
    missing = [name for name in NAMED.findall(text) if not (REPOSITORY / name).exists()]
    assert not missing
    known = set(re.findall(r"^## tradetui ([a-z]+)$", reference(), re.MULTILINE))
    assert {name for name in COMMAND.findall(text) if name not in known} == set()


def test_there_are_pages_and_the_readme_names_them():
    assert len(PAGES) >= 4
    readme = (REPOSITORY / "README.md").read_text(encoding="utf-8")
    assert all(f"docs/{page.name}" in readme for page in PAGES)


@pytest.mark.parametrize(
    "page", [*PAGES, REPOSITORY / "README.md", REPOSITORY / "CONTRIBUTING.md"], ids=lambda page: page.name
)
def test_every_link_and_anchor_resolves(page):
    broken = []
    for path, anchor in LINK.findall(prose(page)):
        target = page.parent / path if path else page
        if not target.exists() or (anchor and anchor not in anchors(target)):
            broken.append(f"{path}#{anchor}")
    assert broken == []


def test_every_page_that_the_source_names_exists():
    sources = [file for package in ("core", "kernels", "net", "tui") for file in (REPOSITORY / package).rglob("*.py")]
    named = {name for file in sources for name in re.findall(r"docs/[\w-]+\.md", file.read_text(encoding="utf-8"))}
    assert {name for name in named if not (REPOSITORY / name).exists()} == set()


def test_the_example_of_a_sweep_is_valid(tmp_path):
    page = (REPOSITORY / "docs" / "measuring.md").read_text(encoding="utf-8")
    (example,) = re.findall(r"```toml\n(.*?)```", page, re.DOTALL)
    (tmp_path / "study.toml").write_text(example, encoding="utf-8")
    assert len(runs_of(read_spec(tmp_path / "study.toml"))) == 8
