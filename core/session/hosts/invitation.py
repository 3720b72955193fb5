"""The invitation file with which a host joins: the shared settings and data, the members, and the strategy's hashes."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import Any, Final

import msgspec

from core.market.shipped import SHIPPED_MARKETS
from core.model.text.masking import mask_url
from core.session.hosts.strategy_files import FOLDER, strategy_hashes
from core.session.project.manifest import MANIFEST
from core.session.settings import URL_SETTINGS, Settings
from core.session.store import Session, SessionError
from core.session.store.findings import FINDINGS
from core.session.store.takeover import TAKEOVER
from net.bounded import MIB, size_text
from net.identity import Identity, IdentityError, Roster, RosterEntry, verify_signature
from net.transport.roster.chain import RosterChain, WitnessedChange

INPUT_SETTINGS: Final = ("data", "patterns", "headlines")
"""Settings that may name a file or folder which must be the same on every host."""
INPUT_BYTES_MAX: Final = 64 * MIB
"""Size limit for an input in an invitation. A larger one is listed by its hash, and must be copied to each host."""
INVITATION_BYTES_MAX: Final = 512 * MIB
_TITLE: Final = b"tradetui invitation "
_MAGIC: Final = _TITLE + b"2\n"
_SEAL_PREFIX: Final = _TITLE + b"1\n"
"""Precedes the digest that an operator signs. Hosts store seals, so it does not change with the format."""
_BANNER_BYTES_MAX: Final = 65_536
"""Maximum length of text before the invitation, such as a login banner printed by `ssh HOST tradetui invite`."""
SESSION_FILES: Final = ("instruments.json", f"{FOLDER}/{MANIFEST}", "market", TAKEOVER, FINDINGS)


class Input(msgspec.Struct, frozen=True):
    """Describes input data that an invited host needs: market data, a pattern library or headlines.
    If the data is not included in the invitation, the host checks its own copy against `digest`."""

    name: str
    digest: bytes
    is_included: bool


class Invitation(msgspec.Struct, frozen=True):
    """Everything that a new host needs to join a swarm, except its key, the secret settings and the strategy."""

    swarm: str
    settings: dict[str, bool | int | float | str]
    withheld: dict[str, str]
    """Masked values of the settings that hold a secret; each host supplies those itself."""
    files: dict[str, bytes]
    """Contents by path in the session directory."""
    strategy: dict[str, str]
    """The SHA-256 of each of the strategy's files, by its path in the project."""
    inputs: dict[str, Input]
    first: tuple[RosterEntry, ...]
    changes: tuple[WitnessedChange, ...]
    is_founded: bool
    """Whether the list `first` is final. Until then it holds the members admitted so far."""

    def chain(self) -> RosterChain:
        """Return the verified history of the roster. Raises SessionError if a change or a member's name is invalid."""
        try:
            chain = RosterChain(Roster(self.first))
            if all(map(chain.extend, self.changes)) and all(_is_file_name(each.name) for each in chain.history()):
                return chain
        except IdentityError:
            pass
        raise SessionError("the invitation's list of members is invalid; ask an operator for a new invitation")


class Seal(msgspec.Struct, frozen=True, array_like=True):
    """An operator's signature over an invitation. A join request includes it to identify the invitation."""

    digest: bytes
    author: int
    signature: bytes

    def is_by_operator(self, roster: Roster) -> bool:
        entry = roster.get(self.author)
        is_operator = entry is not None and entry.role == "operator"
        return bool(
            entry and is_operator and verify_signature(entry.public_key, _SEAL_PREFIX + self.digest, self.signature)
        )


def fingerprint(digest: bytes) -> str:
    """Return 128 bits of a digest in a form that people can compare."""
    return digest[:16].hex("-", 2)


def private_settings() -> tuple[str, ...]:
    """Return the names of the settings that are never sent to another host."""
    return ("venue_keys", *(name for name, field in Settings.model_fields.items() if field.exclude))


def invitation_to(session: Session, chain: RosterChain) -> Invitation:
    """Build the invitation to `session`. Raises SessionError or OSError."""
    values = session.settings(to_run=True).all_values()
    withheld = {name: mask_url(values[name]) for name in URL_SETTINGS if mask_url(values[name]) != values[name]}
    files = {
        file.relative_to(session.directory).as_posix(): file.read_bytes()
        for name in SESSION_FILES
        for file in _files_of(session.directory / name)
        if file != session.pause_file
    }
    inputs = {}
    for name in INPUT_SETTINGS:
        if (path := input_path(name, values[name])) is None:
            continue
        if not path.exists():
            raise SessionError(f"cannot invite: {path}, which the setting `{name}` names, is not on this machine")
        included = included_files(name, path)
        inputs[name] = Input(path.name, digest_of(path), bool(included))
        files |= {place: file.read_bytes() for place, file in included.items()}
    public: dict[str, Any] = {k: v for k, v in values.items() if k not in (*withheld, *private_settings())}
    return Invitation(
        swarm=session.directory.name,
        settings=public,
        withheld=withheld,
        files=files,
        strategy=strategy_hashes(session),
        inputs=inputs,
        first=tuple(chain.first),
        changes=tuple(chain.changes),
        is_founded=session.roster_file.exists(),
    )


def input_path(name: str, value: str) -> Path | None:
    """Return the local path in the `value` of setting `name`; None if the value is empty, built-in data or a URL."""
    is_built_in = value in (SHIPPED_MARKETS if name == "data" else ("sample",))
    return None if not value or is_built_in or "://" in value else Path(value)


def included_files(name: str, path: Path) -> dict[str, Path]:
    """Return the files at `path` to embed in an invitation, keyed by their destination in the session directory.
    The result is empty if together they exceed `INPUT_BYTES_MAX`."""
    files = {f"inputs/{name}/{file.relative_to(path.parent).as_posix()}": file for file in _files_of(path)}
    return files if sum(file.stat().st_size for file in files.values()) <= INPUT_BYTES_MAX else {}


def digest_of(path: Path) -> bytes:
    """Return the SHA-256 of a file's contents, or of the names and contents of a folder's files."""
    whole = hashlib.sha256()
    for file in _files_of(path):
        with file.open("rb") as opened:
            whole.update(os.fsencode(file.relative_to(path)) + b"\0" + hashlib.file_digest(opened, "sha256").digest())
    return whole.digest()


def _files_of(path: Path) -> Iterator[Path]:
    for file in sorted(path.rglob("*")) if path.is_dir() else [path]:
        if file.is_file() and not any(part.startswith((".", "__pycache__")) for part in file.relative_to(path).parts):
            yield file


def encode_invitation(invitation: Invitation, operator: Identity) -> tuple[bytes, Seal]:
    """Return the invitation file's contents, and the operator's signature. Raises SessionError if it is too large."""
    body = msgspec.msgpack.encode(invitation)
    if len(body) > INVITATION_BYTES_MAX - MIB:
        raise SessionError(f"the invitation would be larger than {size_text(INVITATION_BYTES_MAX)}, its limit")
    digest = hashlib.sha256(body).digest()
    seal = Seal(digest, operator.id, operator.sign(_SEAL_PREFIX + digest))
    return _MAGIC + msgspec.msgpack.encode((seal, body)), seal


def decode_invitation(data: bytes) -> tuple[Invitation, Seal]:
    """Parse an invitation file. Raises SessionError unless one of its operators signed it and its paths are safe."""
    if (start := data.find(_TITLE, 0, _BANNER_BYTES_MAX)) < 0:
        raise SessionError("this is not an invitation; an operator writes one with `tradetui invite`")
    if not data.startswith(_MAGIC.strip(), start):
        raise SessionError("the invitation is from another release; install the same tradetui on both machines")
    try:
        seal, body = msgspec.msgpack.decode(memoryview(data)[start + len(_MAGIC) :], type=tuple[Seal, bytes])
        invitation = msgspec.msgpack.decode(body, type=Invitation)
    except (msgspec.MsgspecError, UnicodeDecodeError):
        raise SessionError("the invitation is incomplete or damaged; copy it again, with `ssh -T` if piped") from None
    if seal.digest != hashlib.sha256(body).digest() or not seal.is_by_operator(invitation.chain().roster):
        raise SessionError("the invitation was changed after an operator signed it; ask for a new one")
    names = [invitation.swarm, *(each.name for each in invitation.inputs.values())]
    is_safe = all(map(_is_file_name, names)) and set(invitation.inputs) <= set(INPUT_SETTINGS)
    for path in (*invitation.files, *invitation.strategy):
        is_safe = is_safe and all(map(_is_file_name, path.split("/")))
    for path in invitation.files:
        is_safe = is_safe and any(map(PurePosixPath(path).is_relative_to, (*SESSION_FILES, "inputs")))
    if not is_safe:
        raise SessionError("the invitation is refused: it names a file outside the folders that it may fill")
    if private := {*invitation.settings, *invitation.withheld}.intersection(private_settings()):
        raise SessionError(f"the invitation is refused: it sets {min(private)}, which only this host may set")
    return invitation, seal


def _is_file_name(name: str) -> bool:
    return name not in ("", ".", "..") and "/" not in name and name.isprintable()
