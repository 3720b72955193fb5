"""Documents that make feedparser explode are refused at a limit."""

import sys

import pytest

from core.strategy.news import feed_parser
from tests.support.feeds import parse_titles


def feed(title: str, entities: str = "") -> bytes:
    item = f"<item><title>{title}</title></item>"
    return f"<!DOCTYPE rss [\n{entities}\n]>\n<rss version='2.0'><channel>{item}</channel></rss>".encode()


@pytest.mark.slow
def test_ordinary_entities_are_expanded():
    assert parse_titles(feed("&co; rises", '<!ENTITY co "Coca-Cola">')) == ["Coca-Cola rises"]


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="macOS does not enforce a limit on the address space")
def test_entity_expansion_ends_at_the_memory_limit():
    with pytest.raises(ValueError, match="more than 512 MiB of memory"):
        parse_titles(feed("&a;" * 2_000, f'<!ENTITY a "{"x" * 1_000_000}">'))


@pytest.mark.slow
def test_quadratic_parsing_ends_at_the_time_limit(monkeypatch):
    monkeypatch.setattr(feed_parser, "CPU_MAX_S", 1)
    with pytest.raises(ValueError, match="more than 1 s of CPU time"):
        parse_titles(b"<?xml version='1.0'?>" + b"\n" * 2_000_000 + b"<rss/>")
