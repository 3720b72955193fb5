"""The files, commands and links that the manual names exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from core.commands.launch.sweep_run import read_spec, runs_of
from tests.support.pages import ALL_PAGES, DOCS, PAGES, SCREENSHOTS, links, resolves, used_screenshots
from tests.support.paths import REPOSITORY
from tui.cli.commands import build_parser

NAMED = re.compile(r"`((?:core|net|kernels|tui|tests|docs|screenshots)/[\w./-]+\.\w+)`")
COMMAND = re.compile(r"`tradetui ([a-z]+)")
PAGE_IN_SOURCE = re.compile(r"(docs/[\w/-]+\.(?:md|json))(?:#([\w-]+))?")
LINK_IN_SOURCE = re.compile(r"\]\(([\w./-]+\.md)(?:#([\w-]+))?\)")
"""A link in a text for a generated page. Some appear on the page only if their benchmark was measured."""
RELEASE = re.compile(r"\b(?:releases? \d+\.\d|(?:earlier|older|previous) releases?)", re.IGNORECASE)
PACKAGES = ("core", "kernels", "net", "tui")


def name_of(page: Path) -> str:
    return str(page.relative_to(REPOSITORY))


def sources(*folders: str) -> list[Path]:
    return [file for folder in folders for file in (REPOSITORY / folder).rglob("*.py")]


def broken_references(files: list[Path], pattern: re.Pattern[str], base: Path) -> list[str]:
    """Return the matches of `pattern` whose path, relative to `base`, or whose anchor does not exist."""
    return [
        f"{name_of(file)}: {match[0]}"
        for file in files
        for match in pattern.finditer(file.read_text(encoding="utf-8"))
        if not resolves(base / match[1], match[2] or "")
    ]


@pytest.fixture(scope="module")
def commands() -> set[str]:
    return set(next(action.choices for action in build_parser()._actions if action.dest == "command"))


@pytest.mark.parametrize("page", ALL_PAGES, ids=name_of)
def test_every_file_and_command_that_a_page_names_exists(page, commands):
    text = page.read_text(encoding="utf-8")
    assert [name for name in NAMED.findall(text) if not (REPOSITORY / name).exists()] == []
    assert set(COMMAND.findall(text)) - commands == set()


def test_every_file_that_a_package_names_exists():
    packages = [file for file in sources(*PACKAGES) if file.name == "__init__.py"]
    named = {name for file in packages for name in NAMED.findall(file.read_text(encoding="utf-8"))}
    assert named
    assert [name for name in named if not (REPOSITORY / name).exists()] == []


def test_there_are_pages_and_the_readme_names_them():
    contents = DOCS / "README.md"
    assert {page.parent.name for page in PAGES if page != contents} == {"guides", "reference", "internals"}
    assert contents.resolve() in {target for target, _ in links(REPOSITORY / "README.md")}
    listed = {target for target, _ in links(contents)}
    assert [name_of(page) for page in PAGES if page != contents and page.resolve() not in listed] == []


@pytest.mark.parametrize("page", ALL_PAGES, ids=name_of)
def test_every_link_and_anchor_resolves(page):
    assert [f"{target}#{anchor}" for target, anchor in links(page) if not resolves(target, anchor)] == []


def test_a_missing_page_or_anchor_is_noticed(tmp_path):
    page = tmp_path / "page.md"
    text = "# A `key`\n# A key\n```\n# code\n```\n[a](#a-key) [b](page.md#a-key-1) [c](#code) [d](../gone.md)"
    page.write_text(text, encoding="utf-8")
    assert [resolves(*link) for link in links(page)] == [True, True, False, False]


def test_every_page_that_the_source_names_exists():
    files = [*sources(*PACKAGES, "tests", "docs"), REPOSITORY / "Makefile", REPOSITORY / "pyproject.toml"]
    assert broken_references(files, PAGE_IN_SOURCE, REPOSITORY) == []


def test_every_link_that_the_source_may_generate_resolves():
    assert broken_references(sources(*PACKAGES), LINK_IN_SOURCE, DOCS / "reference") == []


def test_no_screenshot_is_unused():
    assert {file.name for file in SCREENSHOTS.glob("[!.]*")} == used_screenshots()


@pytest.mark.parametrize("name", ["api.md", "bench.md", "bench-commands.md", "commands.md", "monitor.md"])
def test_no_generated_page_names_an_earlier_release(name):
    (page,) = DOCS.glob(f"*/{name}")
    assert RELEASE.findall(page.read_text(encoding="utf-8")) == []


def test_the_example_of_a_sweep_is_valid(tmp_path):
    page = (DOCS / "guides" / "measuring.md").read_text(encoding="utf-8")
    (example,) = re.findall(r"```toml\n(.*?)```", page, re.DOTALL)
    (tmp_path / "study.toml").write_text(example, encoding="utf-8")
    assert len(runs_of(read_spec(tmp_path / "study.toml"))) == 8
