"""Reads an HTML page as a person would."""

from __future__ import annotations

import html
import re


def words_of(markup: str) -> list[str]:
    """Return the words that `markup` shows, including the labels of its pictures."""
    return html.unescape(re.sub(r"<head>.*</head>|<[^>]*>", " ", markup, flags=re.S)).split()


def must_be_one_page(page: str) -> None:
    assert len(words_of(page[: page.index("<figure")])) <= 120
    assert len(words_of(page[: page.index("<details")])) <= 700
