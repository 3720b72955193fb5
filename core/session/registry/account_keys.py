"""Remembers which API keys belong to one account, in `accounts/` of the home directory.

A key has one file, named after its fingerprint, which says what is known about its account. Sessions store only
fingerprints, so whatever is learned about a key also applies to the sessions that used it earlier.
"""

from __future__ import annotations

import hashlib
from pathlib import Path

import msgspec

from core.session.home import home_directory
from core.session.registry.account import Account
from core.session.store.directory import read_if_intact
from net.storage.files import PRIVATE, replace_file


class _Identity(msgspec.Struct, frozen=True):
    """The name that all known keys of one account share."""

    name: str
    is_from_exchange: bool = False
    """Whether `name` is a hash of the exchange's own id. Otherwise it is the fingerprint of one of the keys."""


def same_account(one: Account, other: Account) -> bool | None:
    """Return whether two keys belong to one account; None if that is unknown."""
    if one.venue != other.venue:
        return False
    if not (one.key_fingerprint and other.key_fingerprint):
        return None
    first = _read(_file_of(one))
    second = _read(_file_of(other))
    if first == second:
        return True
    return False if first.is_from_exchange and second.is_from_exchange else None


def record_id(account: Account, account_id: str) -> None:
    """Record the id that the exchange reported for a key, unless it is empty. Raises OSError."""
    if account_id and account.key_fingerprint:
        _assign(account, _Identity(_digest(account_id), is_from_exchange=True))


def record_same(one: Account, other: Account) -> None:
    """Record that two keys were proven to belong to one account. Raises OSError."""
    identity = _read(_file_of(one))
    if identity.is_from_exchange:
        _assign(other, identity)
    else:
        _assign(one, _read(_file_of(other)))


def _assign(account: Account, identity: _Identity) -> None:
    """Give `identity` to a key, and to the keys that only a proof has linked to it."""
    own_file = _file_of(account)
    before = _read(own_file)
    if before == identity:
        return
    folder = own_file.parent
    folder.mkdir(parents=True, exist_ok=True, mode=0o700)
    files = {own_file}
    if not before.is_from_exchange:
        files.add(folder / before.name)
        files.update(file for file in folder.iterdir() if _read(file) == before)
    for file in sorted(files):
        replace_file(file, msgspec.json.encode(identity), mode=PRIVATE)


def _read(file: Path) -> _Identity:
    return read_if_intact(file, _Identity) or _Identity(file.name)


def _file_of(account: Account) -> Path:
    return home_directory() / "accounts" / _digest(account.venue) / account.key_fingerprint


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()[:32]
