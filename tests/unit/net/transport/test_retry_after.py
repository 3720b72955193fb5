import pytest

from net.transport.retry_after import PAUSE_S_MAX, retry_after_s


@pytest.mark.parametrize(
    ("header", "wait_s"),
    [
        ("0", 0),
        (" 7 ", 7),
        ("0.5", 0.5),
        ("9" * 400, PAUSE_S_MAX),
        ("Tue, 01 Jan 2019 00:01:30 GMT", 90),
        ("Tue Jan  1 00:01:30 2019", 90),
        ("Fri, 31 Dec 9999 23:59:59 GMT", PAUSE_S_MAX),
        ("Mon, 31 Dec 2018 23:59:59 GMT", None),
        ("", None),
        ("-1", None),
        ("soon", None),
    ],
)
def test_seconds_and_dates_give_a_limited_wait(monkeypatch: pytest.MonkeyPatch, header: str, wait_s: float) -> None:
    monkeypatch.setattr("time.time", lambda: 1_546_300_800.0)  # The start of 2019.
    assert retry_after_s(header, None) == wait_s
