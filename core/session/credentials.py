"""API keys and request signing, with a shared secret (HMAC) or an Ed25519 key. A session's own keys are created once,
in a 0600 file that only the venue and the gateway read.
"""

from __future__ import annotations

import base64
import functools
import hmac
import json
import secrets
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.hmac import HMAC
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat, load_pem_private_key

from net.bounded import KIB, LimitError, parse_json, read_bytes
from net.storage.files import create_secret

_PEM: Final = "-----BEGIN "
_FORM: Final = '{"api_key": "...", "secret": "..."}'

FILE_BYTES_MAX: Final = 64 * KIB


class CredentialsError(RuntimeError):
    """A key file is missing, readable by others or malformed, or a key is unusable. The message says what to do."""


@dataclass(frozen=True, slots=True)
class Credentials:
    """An API key and its secret. The secret never appears in a repr, in a log or on a screen."""

    api_key: str
    secret: str = field(repr=False)
    """An HMAC secret shared with the exchange, or the PEM text of an Ed25519 private key registered there."""
    passphrase: str = field(default="", repr=False)
    """An additional secret that some exchanges require with each key."""


def load_or_create_credentials(path: Path, *, ed25519: bool = False) -> Credentials:
    """Load the keys from `path`, first creating the file (mode 0600) if it is missing. Raises CredentialsError.

    A new secret is an HMAC secret, or a private key if `ed25519` is set.
    """
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    secret = secrets.token_urlsafe(32)
    if ed25519:
        pem = Ed25519PrivateKey.generate().private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        secret = pem.decode()
    create_secret(path, json.dumps({"api_key": secrets.token_urlsafe(32), "secret": secret}).encode())
    return load_credentials(path)


def load_credentials(path: Path) -> Credentials:
    """Load the keys from `path`. Raises CredentialsError if the file is missing, malformed or readable by others."""
    try:
        mode = path.stat().st_mode
        data = read_bytes(path, FILE_BYTES_MAX, "a file of API keys")
    except LimitError as error:
        raise CredentialsError(str(error)) from None
    except FileNotFoundError:
        raise CredentialsError(
            f"the API key file {path} does not exist yet; the venue writes it when it starts"
        ) from None
    if mode & 0o077 and mode & 0o777 != 0o440:  # Mounted secrets often have mode 0440.
        raise CredentialsError(f"the API key file {path} may be read by others (mode {mode & 511:o}); chmod 600 it")
    try:
        values = parse_json(data)
    except json.JSONDecodeError as error:  # Its `msg` quotes nothing from the file.
        raise CredentialsError(
            f"the API key file {path} is not valid JSON at line {error.lineno}, column {error.colno} ({error.msg});"
            f" write it as {_FORM}, with straight double quotes, no comment and no comma before the closing brace"
        ) from None
    except ValueError:
        raise CredentialsError(f"the API key file {path} is not JSON in UTF-8; write it as {_FORM}") from None
    if not isinstance(values, dict):
        raise CredentialsError(f"the API key file {path} holds no JSON object; write it as {_FORM}")
    if missing := [name for name in ("api_key", "secret") if values.get(name) is None]:
        raise CredentialsError(f"the API key file {path} holds no {' and '.join(missing)}; write it as {_FORM}")
    api_key, secret = (_key_text(path, name, values[name]).strip(" \xa0") for name in ("api_key", "secret"))
    return Credentials(api_key, secret, _key_text(path, "passphrase", values.get("passphrase")))


def _key_text(path: Path, name: str, value: object) -> str:
    if value is not None and type(value) not in (str, int):
        raise CredentialsError(f"{name} in the API key file {path} is not text; put it in double quotes")
    return "" if value is None else str(value)


def signature(secret: str, params: Mapping[str, object]) -> str:
    """Sign a request's parameters with `sign`. Raises CredentialsError for an unsupported key.

    The signed text is every parameter except `signature`, sorted by name, as `name=value` pairs joined by `&`. Booleans
    are written as in JSON. Source: Binance Spot API documentation, "WebSocket API", "Request security", "SIGNED
    requests".
    """
    return sign(secret, _signed_text(params))


def _signed_text(params: Mapping[str, object]) -> bytes:
    pairs = []
    for name in sorted(params):
        value = params[name]
        if name != "signature":
            pairs.append(f"{name}={'true' if value is True else 'false' if value is False else value}")
    return "&".join(pairs).encode()


def is_ed25519(secret: str) -> bool:
    return secret.startswith(_PEM)


def sign(secret: str, payload: bytes) -> str:
    """Sign `payload`: HMAC-SHA256 in hex, or Ed25519 in base64. Raises CredentialsError for an unsupported key."""
    key = _key(secret)
    if not isinstance(key, HMAC):
        return base64.b64encode(key.sign(payload)).decode()
    mac = key.copy()
    mac.update(payload)
    return mac.finalize().hex()


def is_signature(secret: str, payload: bytes, given: str) -> bool:
    """Return whether `given` is the signature of `payload`, comparing in constant time. Hex is case-insensitive."""
    # Compare bytes: compare_digest refuses non-ASCII text, which a request may contain.
    right = sign(secret, payload).encode()
    return hmac.compare_digest(right, (given if secret.startswith(_PEM) else given.lower()).encode())


@functools.lru_cache(maxsize=1)
def _key(text: str) -> Ed25519PrivateKey | HMAC:
    """Parse a secret into a signing key. Raises CredentialsError, whose message reveals no part of the key."""
    if not is_ed25519(text):
        return HMAC(text.encode(), SHA256())
    try:
        key = load_pem_private_key(text.replace("\\n", "\n").encode(), None)
    except (ValueError, TypeError, UnsupportedAlgorithm):
        raise CredentialsError("the API secret looks like a private key but is damaged or needs a password") from None
    if not isinstance(key, Ed25519PrivateKey):
        raise CredentialsError("the private key has an unsupported type; create an Ed25519 key at the exchange")
    return key


def is_signed(secret: str, params: Mapping[str, object]) -> bool:
    given = params.get("signature")
    return isinstance(given, str) and is_signature(secret, _signed_text(params), given)


PREFIX: Final = "/api/v3/"
