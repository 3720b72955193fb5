"""Which combinations of `Host` and `Origin` are served."""

from __future__ import annotations

import socket

import pytest

from core.session.process.web_origin import parse_proxies
from tui.web.access import Access

LOOPBACK, ALL = "127.0.0.1", "0.0.0.0"


@pytest.mark.parametrize(
    ("listens", "proxies", "host", "origin"),
    [
        (LOOPBACK, "", "127.0.0.1:8000", None),
        (LOOPBACK, "", "LocalHost:8000", "http://localhost:8000"),
        (LOOPBACK, "", "localhost:9000", "http://localhost:9000"),  # an ssh tunnel
        (LOOPBACK, "", "localhost", "http://localhost"),
        ("::1", "", "[::1]:8000", "http://[::1]:8000"),
        (ALL, "", "192.0.2.7:8000", "http://192.0.2.7:8000"),
        (ALL, "", f"{socket.gethostname()}:8000", None),
        ("desk.test", "", "desk.test:8000", "http://desk.test:8000"),
        (ALL, "desk.test", "desk.test:8000", "http://desk.test:8000"),
        (LOOPBACK, "a.test, b.test", "b.test", "https://b.test"),
        (LOOPBACK, "b.test", "b.test:8443", "https://b.test:8443"),  # nginx with Host $http_host
        (LOOPBACK, "b.test:8443", "b.test", "https://b.test:8443"),  # with Host $host
        (LOOPBACK, "https://b.test:443", "127.0.0.1:8000", "https://b.test"),  # with its default
    ],
)
def test_served(listens, proxies, host, origin):
    assert Access(listens, parse_proxies(proxies)).refusal(host, origin) == ""


@pytest.mark.parametrize(
    ("listens", "proxies", "host", "origin"),
    [
        (LOOPBACK, "", "", None),
        (LOOPBACK, "", "rebound.test:8000", None),
        (ALL, "", "rebound.test:8000", "http://rebound.test:8000"),
        (LOOPBACK, "", "127.0.0.1.rebound.test:8000", None),
        (LOOPBACK, "", "localhost@rebound.test", None),
        (LOOPBACK, "", "192.0.2.7:8000", None),
        (LOOPBACK, "", "127.0.0.1:8000", "http://127.0.0.1:8001"),
        (LOOPBACK, "", "127.0.0.1:8000", "http://localhost:8000"),
        (LOOPBACK, "", "127.0.0.1:8000", "null"),
        (LOOPBACK, "", "127.0.0.1:8000", ""),
        (LOOPBACK, "", "localhost", "https://localhost"),
        (ALL, "", "192.0.2.7:8000", "http://192.0.2.8:8000"),
        (LOOPBACK, "b.test", "b.test", "https://b.test:8443"),
        (LOOPBACK, "b.test", "b.test", "https://sub.b.test"),
        (LOOPBACK, "https://b.test", "b.test", "http://b.test"),
        (LOOPBACK, "b.test", "rebound.test", "https://b.test"),
        (LOOPBACK, "localhost:8443", "localhost", "http://localhost"),
    ],
)
def test_refused(listens, proxies, host, origin):
    assert Access(listens, parse_proxies(proxies)).refusal(host, origin)
