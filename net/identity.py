"""Process identities: one Ed25519 key per process, and the roster of all members' public keys.

The same key signs votes and the self-signed TLS 1.3 certificate. Votes use PyNaCl (20 µs to sign, 54 µs to verify);
the certificate uses `cryptography`, which aioquic requires. A certificate proves only possession of the key: peers are
pinned by public key, never by name, date or issuer.
"""

from __future__ import annotations

import datetime
import stat
import time
import tomllib
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from nacl.exceptions import BadSignatureError
from nacl.signing import SigningKey, VerifyKey

from net.bounded import KIB, LimitError, parse_toml, read_bytes, read_text, shorten, size_text
from net.known_signatures import KNOWN_SIGNATURES
from net.storage.files import create_secret, replace_file

if TYPE_CHECKING:
    from cryptography import x509

ROLES: Final = ("node", "gateway", "operator", "observer")
MONITOR_ROLES: Final = ("operator", "observer")
"""The roles that connect to others but never listen. An operator may change the swarm; an observer only watches."""

PUBLIC_KEY_BYTES: Final = 32
SIGNATURE_BYTES: Final = 64
ID_MAX: Final = 2**32 - 1
ROSTER_BYTES_MAX: Final = 256 * KIB
"""Size limit of a roster file, enough for about 1,500 members."""
KEY_FILE_BYTES_MAX: Final = 64 * KIB
SEATS: Final = 8
"""Simultaneous links ("seats") that one operator or observer may have to a member, such as a monitor and a command."""
SEAT_STRIDE: Final = 2**20
"""Offset between the peer ids of seats: the link in seat k has the id `member id + k * SEAT_STRIDE`."""


def member_id(peer: int) -> int:
    """Return the roster id of the member behind a link's `peer` id. The two ids differ for the additional links that an
    operator or observer may open (see `SEATS`)."""
    return peer % SEAT_STRIDE


class IdentityError(ValueError):
    """A key file or roster is unusable; the message says which, why, and what to do."""


@dataclass(frozen=True, slots=True)
class Identity:
    id: int
    signing_key: SigningKey

    @classmethod
    def generate(cls, identity_id: int) -> Identity:
        return cls(identity_id, SigningKey.generate())

    @classmethod
    def load_or_create(cls, path: Path, identity_id: int) -> Identity:
        """Load the key in `path` (PEM, PKCS #8), creating the file with mode 0600 if it does not exist.

        The file is created atomically and never replaced, so two processes that start at once get the same key. Raises
        IdentityError if the file is accessible to other users or holds no Ed25519 key.
        """
        if not path.exists():
            _create_key_file(path, SigningKey.generate())
        return cls.load(path, identity_id)

    @classmethod
    def load(cls, path: Path, identity_id: int) -> Identity:
        """Load the key in `path`. Raise IdentityError if the file is missing, unprotected or holds no Ed25519 key."""
        return cls(identity_id, _read_key_file(path))

    @property
    def public_key(self) -> bytes:
        return bytes(self.signing_key.verify_key)

    def sign(self, data: bytes) -> bytes:
        signature = self.signing_key.sign(data).signature
        KNOWN_SIGNATURES.add(self.public_key, data, signature)
        return signature

    def __repr__(self) -> str:
        return f"Identity(id={self.id}, public_key={self.public_key.hex()})"


def verify_signature(public_key: bytes, data: bytes, signature: bytes) -> bool:
    """Return whether `signature` (64 bytes) over `data` was made by the owner of `public_key` (32 bytes).

    A key or signature of any other length gives False.
    """
    if len(public_key) != PUBLIC_KEY_BYTES or len(signature) != SIGNATURE_BYTES:
        return False
    if KNOWN_SIGNATURES.has(public_key, data, signature):
        return True
    is_valid = libsodium_verifies(public_key, data, signature)
    if is_valid:
        KNOWN_SIGNATURES.add(public_key, data, signature)
    return is_valid


def libsodium_verifies(public_key: bytes, data: bytes, signature: bytes) -> bool:
    """Verify a signature without consulting the known ones. Simulations replace this function."""
    try:
        VerifyKey(public_key).verify(data, signature)
    except BadSignatureError:
        return False
    return True


def self_signed_certificate(identity: Identity) -> tuple[x509.Certificate, Ed25519PrivateKey]:
    """Return a self-signed X.509 certificate for the identity's key, and that key in the form that TLS needs."""
    from cryptography import x509  # A backtest does not need it, and aioquic has loaded it in all other cases.

    key = Ed25519PrivateKey.from_private_bytes(bytes(identity.signing_key))
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"tradetui {identity.id}")])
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
    """One member of the roster. `address` is where it listens; None for a member that does not, such as a monitor."""

    id: int
    name: str
    role: str
    public_key: bytes
    address: tuple[str, int] | None = None
    expires_s: float | None = None
    """Unix time at which the entry expires; None: never."""

    def expired(self, now_s: float | None = None) -> bool:
        """Return whether the entry has expired at Unix time `now_s`, which defaults to the current time."""
        return self.expires_s is not None and (time.time() if now_s is None else now_s) >= self.expires_s


class Roster:
    """The members of a swarm by id. Ids and public keys are unique."""

    __slots__ = ("_by_id",)

    def __init__(self, entries: Iterable[RosterEntry]) -> None:
        """Raise IdentityError, naming the entry, if an entry is invalid or repeats an id or a key."""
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
        """Return the member with this id, or None.

        An operator or observer has a further id for each additional link (see `SEATS`). For such an id, return a copy
        of the member's entry that has this id and no address.
        """
        entry = self._by_id.get(identity_id)
        if entry is None and 0 < identity_id < SEATS * SEAT_STRIDE:
            owner = self._by_id.get(member_id(identity_id))
            if owner is not None and owner.role in MONITOR_ROLES:
                return replace(owner, id=identity_id, address=None)
        return entry

    def of_role(self, role: str) -> tuple[RosterEntry, ...]:
        """Return the members with `role`, sorted by id."""
        return tuple(self._by_id[i] for i in sorted(self._by_id) if self._by_id[i].role == role)

    @classmethod
    def load(cls, path: Path) -> Roster:
        """Read a TOML roster, which has one `[[member]]` table per member.

        A table has `id`, `name`, `role` and `public_key` (64 hexadecimal digits), and optionally `address`
        (`host:port`, IPv6 in brackets) and `expires` (a date-time with offset). Raises IdentityError naming the file
        and the member.
        """
        try:
            document = _parse_roster(read_text(path, ROSTER_BYTES_MAX, "a roster"), path)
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
        """Write the roster to `path` as TOML, atomically."""
        import tomlkit  # Members only read rosters.

        text = tomlkit.dumps({"member": [_entry_as_table(entry) for entry in self]})
        if len(text.encode()) > ROSTER_BYTES_MAX:
            raise IdentityError(f"{path} would be larger than {size_text(ROSTER_BYTES_MAX)}, the limit for a roster")
        replace_file(path, text.encode(), mode=0o644)


def prepare_openssl() -> None:
    """Use dummy keys. OpenSSL sets itself up for its first key and cipher, in memory that later forks then share."""
    serialization.load_pem_private_key(_pem(bytes(32)), password=None)
    AESGCM(bytes(16))


def _pem(seed: bytes) -> bytes:
    return Ed25519PrivateKey.from_private_bytes(seed).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


def _create_key_file(path: Path, key: SigningKey) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    create_secret(path, _pem(bytes(key)))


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


@lru_cache(maxsize=1)
def _parse_roster(text: str, path: Path) -> dict[str, Any]:
    """Parse a roster's text, which each starting member reads several times. Do not modify the result."""
    return parse_toml(text, path)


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
    """Parse `host:port` or `[IPv6]:port` into (host, port); raise IdentityError if it is malformed."""
    host, colon, port = text.rpartition(":")
    host = host[1:-1] if host.startswith("[") and host.endswith("]") else host
    if not colon or not host or not (port.isascii() and port.isdigit()) or len(port) > 20 or int(port) > 65535:
        raise IdentityError(f"address {shorten(text)!r} must be host:port, such as 127.0.0.1:7000 or [::1]:7000")
    return host, int(port)


def _entry_as_table(entry: RosterEntry) -> dict[str, object]:
    table = {"id": entry.id, "name": entry.name, "role": entry.role, "public_key": entry.public_key.hex()}
    if entry.address is not None:
        host, port = entry.address
        table["address"] = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    if entry.expires_s is not None:
        table["expires"] = datetime.datetime.fromtimestamp(entry.expires_s, datetime.UTC)
    return table
