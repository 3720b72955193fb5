"""The one-line request with which a host applies to join. Its signature proves that the host holds the new key."""

from __future__ import annotations

import base64
import hashlib
from typing import Final

import msgspec

from core.session.hosts.invitation import Seal
from core.session.hosts.own_keys import HOST_ROLES
from core.session.store import SessionError
from net.identity import Identity, IdentityError, parse_address, verify_signature

PREFIX: Final = "tradetui-request:"
HOST_CHARACTERS_MAX: Final = 253


class JoinRequest(msgspec.Struct, frozen=True, array_like=True):
    role: str
    public_key: bytes
    address: str
    """`host:port`, or empty for a member that only dials."""
    invitation: Seal

    @property
    def digest(self) -> bytes:
        return hashlib.sha256(PREFIX.encode() + msgspec.msgpack.encode(self)).digest()


def member_address(text: str) -> tuple[str, int]:
    """Parse the address at which other hosts reach a member. Raises SessionError."""
    try:
        host, port = parse_address(text)
    except IdentityError as error:
        raise SessionError(str(error)) from None
    is_name = len(host) <= HOST_CHARACTERS_MAX and host.isascii() and all(c.isalnum() or c in ".:-_" for c in host)
    if not port or not is_name or host in ("0.0.0.0", "::"):
        raise SessionError(f"other hosts cannot dial {text[:80]!r}; give the host's name or IP address, and a port")
    return host, port


def encode_request(request: JoinRequest, identity: Identity) -> str:
    data = msgspec.msgpack.encode((request, identity.sign(request.digest)))
    return PREFIX + base64.urlsafe_b64encode(data).decode()


def decode_request(line: str) -> JoinRequest:
    """Parse a request line. Raises SessionError if it is damaged or not signed with the key that it contains."""
    try:
        data = base64.urlsafe_b64decode(line.strip().removeprefix(PREFIX))
        request, signature = msgspec.msgpack.decode(data, type=tuple[JoinRequest, bytes])
        if request.role in HOST_ROLES and verify_signature(request.public_key, request.digest, signature):
            return request
    except (ValueError, msgspec.MsgspecError):
        pass
    raise SessionError("the request is incomplete or was changed; run `tradetui join` again and copy its whole line")
