"""Which proxy the environment names for a URL."""

from __future__ import annotations

import base64

import pytest

from net.transport.proxy import ProxyError, proxy_for


@pytest.mark.parametrize(
    ("url", "names", "chosen"),
    [
        ("https://a.example", "HTTPS_PROXY HTTP_PROXY ALL_PROXY", "HTTPS_PROXY"),
        ("https://a.example", "https_proxy HTTPS_PROXY", "https_proxy"),
        ("https://a.example", "http_proxy", None),
        ("http://a.example", "HTTP_PROXY all_proxy", "HTTP_PROXY"),
        ("wss://a.example", "https_proxy http_proxy", "https_proxy"),
        ("wss://a.example", "WSS_PROXY https_proxy", "WSS_PROXY"),
        ("ws://a.example", "https_proxy http_proxy", "http_proxy"),
        ("wss://a.example", "ALL_PROXY", "ALL_PROXY"),
    ],
)
def test_the_most_specific_variable_is_used(url: str, names: str, chosen: str | None) -> None:
    proxy = proxy_for(url, dict.fromkeys(names.split(), "proxy.example:3128"))
    assert (proxy and (proxy.variable, proxy.address)) == (chosen and (chosen, "http://proxy.example:3128"))


@pytest.mark.parametrize(("value", "port"), [("proxy.example", 80), ("https://proxy.example", 443)])
def test_a_proxy_without_a_port_has_the_port_of_its_scheme(value: str, port: int) -> None:
    assert proxy_for("http://a.example", {"HTTP_PROXY": value}).port == port


def test_an_empty_variable_in_lower_case_turns_the_proxy_off() -> None:
    assert proxy_for("https://a.example", {"https_proxy": "", "HTTPS_PROXY": "proxy.example"}) is None


@pytest.mark.parametrize("variable", ["no_proxy", "NO_PROXY"])
@pytest.mark.parametrize(
    ("exceptions", "host", "is_direct"),
    [
        ("*", "a.example", True),
        ("b.example, A.example", "api.a.example", True),
        (".a.example", "a.example", True),
        ("*.a.example", "api.a.example", True),
        ("a.example", "data.example", False),
        ("a.example:443", "a.example", True),
        ("a.example:8443", "a.example", False),
        ("10.0.0.0/8", "10.1.2.3", True),
        ("2.3", "10.1.2.3", False),
        ("localhost,::1", "[::1]:9000", True),
        ("[::1]:9000", "[::1]:9000", True),
        (",", "a.example", False),
    ],
)
def test_no_proxy_exempts_hosts(variable: str, exceptions: str, host: str, is_direct: bool) -> None:
    assert (proxy_for(f"https://{host}", {"all_proxy": "proxy.example", variable: exceptions}) is None) == is_direct


@pytest.mark.parametrize("password", ["p%40ss%2F%231", "p@ss/#1"])
def test_a_password_is_sent_but_never_shown(password: str) -> None:
    proxy = proxy_for("https://a.example", {"https_proxy": f"http://me:{password}@proxy.example:3128/"})
    assert proxy is not None
    assert base64.b64decode(proxy.authorization.removeprefix("Basic ")) == b"me:p@ss/#1"
    assert str(proxy) == "the proxy proxy.example:3128 (https_proxy)"
    assert proxy.authorization not in repr(proxy)


@pytest.mark.parametrize(
    ("value", "cause"),
    [
        ("socks5h://me:secret@proxy.example:1080", "ALL_PROXY names a socks5h proxy"),
        ("http://me:secret", "ALL_PROXY does not name a proxy"),
        ("http://me:secret@proxy.example:99999", "ALL_PROXY does not name a proxy"),
        ("http://me:secret@", "ALL_PROXY does not name a proxy"),
    ],
)
def test_an_unusable_proxy_is_refused_without_its_password(value: str, cause: str) -> None:
    with pytest.raises(ProxyError, match=cause) as refused:
        proxy_for("https://a.example", {"ALL_PROXY": value})
    assert "secret" not in str(refused.value)
