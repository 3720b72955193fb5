"""Secrets in URLs are masked; everything else stays readable."""

import shlex

import pytest

from core.model.text.masking import mask_command, mask_stored_command, mask_text, mask_url, mask_values


@pytest.mark.parametrize(
    ("url", "masked"),
    [
        ("https://news.example/feed?apikey=abc", "https://news.example/***?***"),
        ("https://me:pw@news.example:8443/rss.xml#x", "https://***@news.example:8443/***#***"),
        ("https://token@[::1]:80/", "https://***@[::1]:80/"),
        ("https://me:p@w@news.example/a", "https://***@news.example/***"),
        ("https://me:p/w@news.example/a", "https://***"),
        ("https://me:12#w@news.example/a", "https://***"),
        ("https://me:pw@news.example/a?mail=a@b.example&key=k", "https://***@news.example/***?***"),
        ("https://news.example/private/9f8a7b6c5d4e/rss", "https://news.example/***"),
        ("https://news.example/rss;key=abc", "https://news.example/***"),
        (" HTTPS://news.example/a?k=a b", "HTTPS://news.example/***?***"),
    ],
)
def test_secrets_are_masked_and_masking_twice_changes_nothing(url, masked):
    assert mask_url(url) == masked
    assert mask_url(masked) == masked
    assert mask_text(f"from {masked}.") == f"from {masked}."


@pytest.mark.parametrize(
    "text",
    [
        "sample",
        "/feeds/what?.xml",
        "okx:sandbox",
        "wss://ws-api.testnet.binance.vision/ws-api/v3",
        "http://127.0.0.1:9000/api/v3/exchangeInfo",
        "http://HOST:PORT",
    ],
)
def test_text_without_secrets_is_unchanged(text):
    assert mask_url(text) == text
    assert mask_text(f"({text}), and more", text) == f"({text}), and more"


def test_a_path_of_plain_words_can_be_secret_too():
    assert mask_url("https://push.example/my/topic") == "https://push.example/***"


def test_urls_are_found_inside_text_and_nested_values():
    assert mask_text("news: 'http://a/b?k=1': failed, ws://u:p@c.") == "news: 'http://a/***?***': failed, ws://***@c."
    assert mask_values({"http://a?k": [("http://a?k", 1)]}) == {"http://a?***": [("http://a?***", 1)]}


def test_parts_of_a_known_url_are_masked_where_a_library_quotes_them():
    url = "http://me:hunter%32@host/feed?key=open sesame"
    assert mask_text("nonnumeric port: 'hunter2@host'", url) == "nonnumeric port: '***@host'"
    assert mask_text("bad URL '/feed?key=open sesame'", url) == "bad URL '/***?***'"
    assert mask_text(f"{url} failed", url) == "http://***@host/***?*** failed"


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("bot", "bot"),
        ("bot -p word --key=word", "bot ***"),
        ("env LOGIN=word python bot.py", "env ***"),
        ("sh -c 'bot word'", "sh ***"),
        ("python bot.py", "python bot.py"),
        (".venv/bin/python3.13 'my bot.py' word.py", ".venv/bin/python3.13 'my bot.py' ***"),
        ("python -u -X word -Wword bot.py", "python bot.py ***"),
        ("python -m bot", "python -m bot"),
        ("python -umbot -m word", "python -m bot ***"),
        ("python -uc 'connect(word)' word", "python ***"),
        ("python - word", "python ***"),
    ],
)
def test_a_command_is_shown_without_its_arguments(line, shown):
    assert mask_command(shlex.split(line)) == shown
    assert mask_stored_command(line) == shown
    assert mask_stored_command(shown) == shown
