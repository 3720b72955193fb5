"""The probe's connection does not harm the program when the listener goes away."""

import signal
import socket

import pytest

from core.timing.probe.agent.link import Link


@pytest.mark.skipif(not hasattr(socket, "MSG_NOSIGNAL"), reason="this system cannot send without the signal")
def test_sending_to_a_listener_that_has_gone_raises_no_signal(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)  # The path of a socket must be short.
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind("socket")
        listener.listen()
        link = Link("socket")
        listener.accept()[0].close()
    link.put("notice", text="too late")
    signals = []
    previous = signal.signal(signal.SIGPIPE, lambda number, frame: signals.append(number))
    try:
        with pytest.raises(ConnectionError):
            link.exchange()
    finally:
        signal.signal(signal.SIGPIPE, previous)
        link.close()
    assert signals == []
