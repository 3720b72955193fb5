"""Reads a news feed the way its tests compare it."""

from core.strategy.news.feed_parser import parse_entries


def parse_titles(document: bytes) -> list[str]:
    return [entry.title for entry in parse_entries(document)]
