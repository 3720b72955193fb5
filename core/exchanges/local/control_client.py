"""Sends a control request to a `tradetui exchange` on this machine."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import closing
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any, Final

from core.session.credentials import CredentialsError, load_credentials
from net.bounded import MIB, parse_json
from net.transport.loopback import loopback

TIMEOUT_S: Final = 30.0


def control_request(port: int, key_files: Iterable[Path], fault: str | None = None) -> dict[str, Any]:
    """Inject `fault`, if given, and return the exchange's status. The first key that the exchange accepts is used.

    Raises ValueError that says what failed.
    """
    files = list(key_files)
    for file in filter(Path.exists, files):
        try:
            status, answer = _send(port, load_credentials(file).api_key, fault)
        except CredentialsError as error:
            raise ValueError(str(error)) from None
        except (OSError, HTTPException, ValueError) as error:
            raise ValueError(f"no local exchange responds on port {port} ({error}); check --port") from None
        if status == 200 and "faults" in answer:
            return answer
        if status == 400:
            raise ValueError(str(answer.get("msg")))
        if status != 401:
            raise ValueError(f"the server on port {port} is not a `tradetui exchange` (HTTP status {status})")
    raise ValueError(
        f"{files[0].parent} has no API key that an exchange on port {port} accepts; start `tradetui exchange` first, "
        "and run this command as the same user and with the same TRADETUI_HOME"
    )


def _send(port: int, api_key: str, fault: str | None) -> tuple[int, dict[str, Any]]:
    # http.client ignores the proxy variables, so the key never leaves this machine.
    with closing(HTTPConnection(loopback(), port, timeout=TIMEOUT_S)) as connection:
        body = None if fault is None else fault.encode(errors="replace")
        connection.request("GET" if fault is None else "POST", "/control", body, {"X-MBX-APIKEY": api_key})
        response = connection.getresponse()
        answer = parse_json(response.read(4 * MIB))
        return response.status, answer if isinstance(answer, dict) else {}
