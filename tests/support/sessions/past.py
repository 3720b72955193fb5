"""A stopped session with a short past, most of it in archives."""

from __future__ import annotations

from pathlib import Path

from core.session.settings import load_settings
from core.session.store import Session, create_session
from tests.bench.history.past import write_past

ORDERS = 200


def session_with_past(folder: Path, orders: int = ORDERS) -> Session:
    session = create_session(load_settings(), folder / "session")
    write_past(session, orders, file_scale=0.004)
    return session


def flip_a_bit(path: Path) -> None:
    data = bytearray(path.read_bytes())
    data[len(data) // 2] ^= 1
    path.write_bytes(data)
