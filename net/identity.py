"""Who a process is: one Ed25519 key, and the roster of everybody's public keys.

The same key signs votes (PyNaCl signs in 20 µs and verifies in 54, qh3 in half of that) and carries the self-signed
certificate of TLS 1.3 (cryptography, which aioquic wants). A certificate proves nothing here but the possession of the
key: peers are pinned by public key, never by name, date or issuer.
"""

from __future__ import annotations

import contextlib
import datetime
import json
import os
import secrets
import stat
import time
import tomllib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cache, lru_cache
from importlib import import_module
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.x509.oid import NameOID
from nacl.exceptions import BadSignatureError
from nacl.signing import SigningKey, VerifyKey

from net.bounded import KIB, LimitError, parse_toml, read_bytes, read_text, shorten, size_text
from net.storage.files import sync_file, sync_folder

ROLES: Final = ("node", "gateway", "operator", "observer")
MONITOR_ROLES: Final = ("operator", "observer")
"""Who only dials: an operator may change the swarm, an observer looks on."""

PUBLIC_KEY_BYTES: Final = 32
SIGNATURE_BYTES: Final = 64
ID_MAX: Final = 2**32 - 1
ROSTER_BYTES_MAX: Final = 256 * KIB
"""About 1,500 members."""
KEY_FILE_BYTES_MAX: Final = 64 * KIB
SEATS: Final = 8
"""Links that one operator's or observer's key may have to a member at once, such as a monitor and a command."""
SEAT_STRIDE: Final = 2**20
"""The link in seat k has the id of its key's member plus k times this."""


def member_id(peer: int) -> int:
    """Return the id of the member that a link belongs to, whichever seat the link has."""
    return peer % SEAT_STRIDE


class IdentityError(ValueError):
    """A key file or roster is unusable; the text says which, why, and what to do."""


@dataclass(frozen=True, slots=True)
class Identity:
    """This process: its id in the roster and its signing key (Ed25519, RFC 8032)."""

    id: int
    signing_key: SigningKey

    @classmethod
    def generate(cls, identity_id: int) -> Identity:
        """A fresh key from the operating system's randomness, kept nowhere."""
        return cls(identity_id, SigningKey.generate())

    @classmethod
    def load_or_create(cls, path: Path, identity_id: int) -> Identity:
        """The key in `path` (PEM, PKCS #8), made on the first start with mode 0600.

        Two processes that start at once agree on one key: the file appears whole or not at all, and the first wins.
        Raises IdentityError when the file is readable by others or holds no Ed25519 key.
        """
        if not path.exists():
            _create_key_file(path, SigningKey.generate())
        return cls.load(path, identity_id)

    @classmethod
    def load(cls, path: Path, identity_id: int) -> Identity:
        """Return the key in `path`. Raises IdentityError as `load_or_create`, and if there is no such file."""
        return cls(identity_id, _read_key_file(path))

    @property
    def public_key(self) -> bytes:
        """32 bytes."""
        return bytes(self.signing_key.verify_key)

    def sign(self, data: bytes) -> bytes:
        """64 bytes: the Ed25519 signature of `data`."""
        return quick_signature(bytes(self.signing_key), data) or self.signing_key.sign(data).signature

    def __repr__(self) -> str:
        return f"Identity(id={self.id}, public_key={self.public_key.hex()})"


def verify_signature(public_key: bytes, data: bytes, signature: bytes) -> bool:
    """Whether `signature` (64 bytes) over `data` was made by the owner of `public_key` (32 bytes).

    Anything of another length is simply not valid.
    """
    if len(public_key) != PUBLIC_KEY_BYTES or len(signature) != SIGNATURE_BYTES:
        return False
    if is_surely_signed(public_key, data, signature):
        return True
    try:
        VerifyKey(public_key).verify(data, signature)
    except BadSignatureError:
        return False
    return True


# Signatures by qh3's library, where the extra `fast` is installed: in half the time of libsodium, or less.
#
# Both make the same signatures. But they disagree about a few that only a liar makes, and replicas must agree about
# each certificate. So libsodium has the last word: it accepts whatever is accepted here, and what is not accepted here
# it judges itself.

QH3_SERIES: Final = "2.1."
"""Versions of qh3 whose private parts this module and `net/transport/qh3_connection.py` know: the extra `fast`."""

_KEY_HEAD: Final = bytes.fromhex("302a300506032b6570032100")
_SEED_HEAD: Final = bytes.fromhex("302e020100300506032b657004220420")
"""What comes before the 32 bytes of a public and of a private key in their files (RFC 8410)."""
_ED25519: Final = 0x0807
"""This kind of signature in TLS (RFC 8446 §4.2.3)."""
_PRIME: Final = 2**255 - 19
_ORDER_8: Final = 0x05FC536D880238B13933C6D305ACDFD5F098EFF289F4C345B027B2C28F95E826
_SMALL_ORDER: Final = frozenset((0, 1, _PRIME - 1, _ORDER_8, _PRIME - _ORDER_8))
"""The y coordinates of all points whose order is 8 or less."""


@cache
def _library() -> ModuleType | None:
    """Loaded when it is first wanted: that takes 40 ms."""
    try:
        known = version("qh3").startswith(QH3_SERIES)
    except PackageNotFoundError:
        return None
    return import_module("qh3._hazmat") if known else None


def is_surely_signed(public_key: bytes, data: bytes, signature: bytes) -> bool:
    """Whether `signature` (64 bytes) over `data` is valid beyond doubt. False says nothing."""
    library: Any = _library()
    if library is None or not (_is_beyond_doubt(signature[:32]) and _is_beyond_doubt(public_key)):
        return False
    try:
        library.verify_with_public_key(_KEY_HEAD + public_key, _ED25519, data, signature)
    except (library.CryptoError, library.SignatureError):
        return False
    return True


def _is_beyond_doubt(point: bytes) -> bool:
    """Whether libsodium takes this point (32 bytes) in a key or a signature."""
    y = int.from_bytes(point, "little") & (1 << 255) - 1
    return y < _PRIME and y not in _SMALL_ORDER


def quick_signature(seed: bytes, data: bytes) -> bytes | None:
    """The signature over `data` by the private key of `seed` (32 bytes); None where qh3 is not installed."""
    key = _private_key(seed)
    return None if key is None else key.sign(data)


@lru_cache(maxsize=8)
def _private_key(seed: bytes) -> Any:
    library: Any = _library()
    return None if library is None else library.Ed25519PrivateKey(_SEED_HEAD + seed)


def self_signed_certificate(identity: Identity) -> tuple[x509.Certificate, Ed25519PrivateKey]:
    """A certificate over the identity's own key, with that key as TLS wants it."""
    key = Ed25519PrivateKey.from_private_bytes(bytes(identity.signing_key))
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, f"tradetui {identity.id}")])
    now = datetime.datetime.now(datetime.UTC)
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=3650))
        .sign(key, None)
    )
    return certificate, key


@dataclass(frozen=True, slots=True)
class RosterEntry:
    """One member. `address` is where it listens, None for one that only dials (a monitor)."""

    id: int
    name: str
    role: str
    """`node`, `gateway`, `operator` or `observer`."""
    public_key: bytes
    address: tuple[str, int] | None = None
    expires_s: float | None = None
    """Unix time after which the entry no longer counts; None: never."""

    def expired(self, now_s: float | None = None) -> bool:
        """Whether the entry has run out at `now_s` (Unix time, the clock's when None)."""
        return self.expires_s is not None and (time.time() if now_s is None else now_s) >= self.expires_s


class Roster:
    """Every member by id. Ids and keys are unique."""

    __slots__ = ("_by_id",)

    def __init__(self, entries: Iterable[RosterEntry]) -> None:
        """Raises IdentityError for a bad or doubled entry, naming it."""
        self._by_id: dict[int, RosterEntry] = {}
        owner: dict[bytes, RosterEntry] = {}
        for entry in entries:
            _check_entry(entry)
            if entry.id in self._by_id:
                raise IdentityError(f"roster: id {entry.id} appears twice; every member needs its own")
            if entry.public_key in owner:
                other = owner[entry.public_key]
                raise IdentityError(
                    f"roster: {entry.name!r} and {other.name!r} share one public key; give each member its own key"
                )
            self._by_id[entry.id] = entry
            owner[entry.public_key] = entry

    def __iter__(self) -> Iterator[RosterEntry]:
        return iter(self._by_id.values())

    def __len__(self) -> int:
        return len(self._by_id)

    def __contains__(self, identity_id: object) -> bool:
        return identity_id in self._by_id

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Roster) and self._by_id == other._by_id

    def __hash__(self) -> int:
        return hash(tuple(self._by_id.values()))

    def get(self, identity_id: int) -> RosterEntry | None:
        """Return the member with this id, or None. A seat's id gives its member's entry under that id."""
        entry = self._by_id.get(identity_id)
        if entry is None and 0 < identity_id < SEATS * SEAT_STRIDE:
            owner = self._by_id.get(member_id(identity_id))
            if owner is not None and owner.role in MONITOR_ROLES:
                return replace(owner, id=identity_id, address=None)
        return entry

    def of_role(self, role: str) -> tuple[RosterEntry, ...]:
        """The members of one role, by id."""
        return tuple(self._by_id[i] for i in sorted(self._by_id) if self._by_id[i].role == role)

    @classmethod
    def load(cls, path: Path) -> Roster:
        """Read a TOML roster: one `[[member]]` table each with `id name role public_key address expires`.

        `public_key` is 64 hexadecimal digits, `address` is `host:port` (IPv6 in brackets) and may be missing,
        `expires` is an optional TOML date-time with offset. Raises IdentityError that names file and member.
        """
        try:
            document = parse_toml(read_text(path, ROSTER_BYTES_MAX, "a roster"), path)
        except LimitError as error:
            raise IdentityError(str(error)) from error
        except (tomllib.TOMLDecodeError, UnicodeDecodeError) as error:
            raise IdentityError(f"{path}: not a TOML roster: {shorten(error, 200)}") from error
        except OSError as error:
            raise IdentityError(f"{path}: cannot read the roster: {error.strerror}") from error
        members = document.get("member")
        if not isinstance(members, list) or set(document) != {"member"}:
            raise IdentityError(f"{path}: a roster may contain only [[member]] tables")
        try:
            return cls([_entry_from_table(table) for table in members])
        except IdentityError as error:
            raise IdentityError(f"{path}: {shorten(error, 300)}") from error

    def save(self, path: Path) -> None:
        """Write the roster as TOML; the file is replaced whole or left as it was."""
        text = "\n".join(_entry_as_toml(entry) for entry in self)
        if len(text.encode()) > ROSTER_BYTES_MAX:
            raise IdentityError(f"{path} would be larger than {size_text(ROSTER_BYTES_MAX)}, the limit for a roster")
        temporary = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
        try:
            _write_synced(temporary, text.encode(), 0o644)
            temporary.replace(path)
        finally:
            temporary.unlink(missing_ok=True)
        sync_folder(path.parent)


def _create_key_file(path: Path, key: SigningKey) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    pem = Ed25519PrivateKey.from_private_bytes(bytes(key)).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    temporary = path.with_name(f".{path.name}.{secrets.token_hex(4)}")
    try:
        _write_synced(temporary, pem, 0o600)
        # A link fails where the name exists, a rename would replace the key that another process just made.
        with contextlib.suppress(FileExistsError):
            os.link(temporary, path)
    finally:
        temporary.unlink(missing_ok=True)
    sync_folder(path.parent)


def _read_key_file(path: Path) -> SigningKey:
    try:
        mode = stat.S_IMODE(path.stat().st_mode)
        if mode & 0o077 and mode != 0o440:  # Mounted secrets often have mode 0440.
            raise IdentityError(
                f"{path}: the private key is accessible to other users (mode {mode:04o}); run: chmod 600 {path}"
            )
        key = serialization.load_pem_private_key(read_bytes(path, KEY_FILE_BYTES_MAX, "a key file"), password=None)
    except LimitError as error:
        raise IdentityError(str(error)) from error
    except OSError as error:
        raise IdentityError(f"{path}: cannot read the key: {error.strerror}") from error
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        if isinstance(error, IdentityError):
            raise
        raise IdentityError(f"{path}: no usable private key in it: {error}") from error
    if not isinstance(key, Ed25519PrivateKey):
        raise IdentityError(f"{path}: holds a {type(key).__name__}, expected an Ed25519 key")
    return SigningKey(key.private_bytes_raw())


def _write_synced(path: Path, data: bytes, mode: int) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode)
    with os.fdopen(descriptor, "wb") as file:
        file.write(data)
        file.flush()
        sync_file(file.fileno())


def _check_entry(entry: RosterEntry) -> None:
    if not 0 <= entry.id <= ID_MAX:
        raise IdentityError(f"roster: id {entry.id} of {entry.name!r} must be from 0 to {ID_MAX}")
    if not entry.name.isprintable() or not entry.name:
        raise IdentityError(f"roster: the name {entry.name!r} of id {entry.id} must be printable and not empty")
    if entry.role not in ROLES:
        raise IdentityError(f"roster: role {entry.role!r} of {entry.name!r} must be one of {', '.join(ROLES)}")
    if len(entry.public_key) != PUBLIC_KEY_BYTES:
        raise IdentityError(f"roster: the public key of {entry.name!r} must have {PUBLIC_KEY_BYTES} bytes")
    if entry.address is not None and not 0 <= entry.address[1] <= 65535:
        raise IdentityError(f"roster: port {entry.address[1]} of {entry.name!r} must be from 0 to 65535")


_FIELDS: Final[dict[str, type]] = {
    "id": int,
    "name": str,
    "role": str,
    "public_key": str,
    "address": str,
    "expires": datetime.datetime,
}
_REQUIRED: Final = ("id", "name", "role", "public_key")


def _entry_from_table(table: Any) -> RosterEntry:
    if not isinstance(table, dict):
        raise IdentityError("roster: every member must be a [[member]] table")
    label = table.get("name", table.get("id", "?"))
    for name, value in table.items():
        if name not in _FIELDS:
            raise IdentityError(
                f"roster: member {label!r} has the unknown field {name!r}; allowed: {', '.join(_FIELDS)}"
            )
        if type(value) is not _FIELDS[name]:
            raise IdentityError(
                f"roster: the field {name!r} of member {label!r} must be of type {_FIELDS[name].__name__}"
            )
    for name in _REQUIRED:
        if name not in table:
            raise IdentityError(f"roster: member {label!r} lacks the required field {name!r}")
    try:
        public_key = bytes.fromhex(table["public_key"])
    except ValueError as error:
        raise IdentityError(f"roster: public_key of member {label!r} is not hexadecimal") from error
    expires = table.get("expires")
    if expires is not None and expires.tzinfo is None:
        raise IdentityError(
            f"roster: the field 'expires' of member {label!r} needs an offset from UTC, such as 2030-01-01T00:00:00Z"
        )
    return RosterEntry(
        id=table["id"],
        name=table["name"],
        role=table["role"],
        public_key=public_key,
        address=parse_address(table["address"]) if "address" in table else None,
        expires_s=None if expires is None else expires.timestamp(),
    )


def parse_address(text: str) -> tuple[str, int]:
    """`host:port`, or `[IPv6]:port`. Raises IdentityError."""
    host, colon, port = text.rpartition(":")
    host = host[1:-1] if host.startswith("[") and host.endswith("]") else host
    if not colon or not host or not (port.isascii() and port.isdigit()) or len(port) > 20 or int(port) > 65535:
        raise IdentityError(f"address {shorten(text)!r} must be host:port, such as 127.0.0.1:7000 or [::1]:7000")
    return host, int(port)


def _entry_as_toml(entry: RosterEntry) -> str:
    lines = [
        "[[member]]",
        f"id = {entry.id}",
        f"name = {json.dumps(entry.name, ensure_ascii=False)}",
        f'role = "{entry.role}"',
        f'public_key = "{entry.public_key.hex()}"',
    ]
    if entry.address is not None:
        host, port = entry.address
        lines.append(f"address = {json.dumps(f'[{host}]:{port}' if ':' in host else f'{host}:{port}')}")
    if entry.expires_s is not None:
        moment = datetime.datetime.fromtimestamp(entry.expires_s, datetime.UTC)
        lines.append(f"expires = {moment.isoformat(timespec='microseconds')}")
    return "\n".join(lines) + "\n"
