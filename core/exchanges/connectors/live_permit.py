"""A permit is a lasting permission for live trading: an operator's signature over the swarm and the venue's address.

Unlike the confirmation of `--live`, a permit survives stops and reboots. It is valid while its file is in the session
folder on the gateway's host and its signer is still an operator. Each session has its own keys, so a permit passes
to a bot's next session by a new signature.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from core.model.text.masking import mask_url
from core.session.settings import Settings
from core.session.store import OPERATOR_ID, Session, SessionError
from net.bounded import KIB, parse_json, read_text
from net.identity import Identity, verify_signature
from net.storage.files import replace_file

PERMIT_BYTES_MAX: Final = 8 * KIB
_FILE_PREFIX: Final = "live-permit-"


def sign_permit(session: Session, settings: Settings, operator: Identity) -> str:
    """Sign a permission to trade live at the venue of `settings`. Return it as one line of JSON without secrets."""
    signature = operator.sign(_statement(session, settings))
    venue = mask_url(settings.venue_address)
    return json.dumps({"venue": venue, "operator": operator.public_key.hex(), "signature": signature.hex()})


def store_permit(session: Session, settings: Settings, text: str) -> None:
    """Store a signed permission for live trading on this host, one per operator. Raises SessionError if invalid."""
    signer = _signer(session, settings, text)
    # Readable by all, because `sudo tradetui service` stores it for the session's owner.
    replace_file(session.directory / f"{_FILE_PREFIX}{signer}.json", f"{text.strip()}\n".encode(), mode=0o644)


def has_permit(session: Session, settings: Settings) -> bool:
    """Return whether this host holds an operator's signed permission to trade live at the venue of `settings`."""
    for path in permit_files(session):
        with contextlib.suppress(SessionError, OSError, ValueError):
            _signer(session, settings, read_text(path, PERMIT_BYTES_MAX))
            return not uncovered_changes(session.settings(), settings)
    return False


def uncovered_changes(permitted: Settings, settings: Settings) -> list[str]:
    """Return the settings that go beyond what a person confirmed when permitting a session with `permitted`."""
    names = [
        name for name in ("venue_address", "gateway_protocol") if getattr(permitted, name) != getattr(settings, name)
    ]
    sells_more = permitted.existing_holdings == "keep" and settings.existing_holdings != "keep"
    return [*names, "existing_holdings"] if sells_more else names


def grant_permit(session: Session) -> None:
    """Sign and store a permit for a session that has taken over, with its first operator's key. Raises OSError."""
    settings = session.settings()
    operator = Identity.load(session.key_file("operator-0"), OPERATOR_ID)
    store_permit(session, settings, sign_permit(session, settings, operator))


def pass_permit_on(chain: Sequence[Session]) -> None:
    """Move a permit that covers the last session of `chain` to it. The takeovers of release 1.0 left permits behind."""
    *earlier, newest = chain
    for session in filter(permit_files, earlier):
        if has_permit(session, newest.settings()):
            grant_permit(newest)
            delete_permits(session)


def delete_permits(session: Session) -> int:
    """Delete the session's permits on this host, and return their number. Raises OSError."""
    files = permit_files(session)
    for file in files:
        file.unlink(missing_ok=True)
    return len(files)


def permit_files(session: Session) -> list[Path]:
    return sorted(session.directory.glob(f"{_FILE_PREFIX}*.json"))


def _statement(session: Session, settings: Settings) -> bytes:
    swarm = session.roster_chain().swarm_id.hex()
    return json.dumps(["tradetui live permit", swarm, settings.gateway_protocol, settings.venue_address]).encode()


def _signer(session: Session, settings: Settings, text: str) -> int:
    """Verify the permit in `text`, and return the roster id of the operator who signed it. Raises SessionError."""
    try:
        values = parse_json(text)
        key, signature = bytes.fromhex(values["operator"]), bytes.fromhex(values["signature"])
    except (ValueError, KeyError, TypeError):
        raise SessionError("the permit is empty or damaged; pass the line that `tradetui permit` prints") from None
    operators = session.roster().of_role("operator")
    signer = next((entry for entry in operators if entry.public_key == key and not entry.expired()), None)
    if signer is None:
        raise SessionError("the permit was not signed by a current operator of this swarm; run `tradetui permit` again")
    if not verify_signature(key, _statement(session, settings), signature):
        raise SessionError(
            f"the permit is for another swarm or venue than {mask_url(settings.venue_address)}; run `tradetui permit`"
            " with the same venue_address as on this host"
        )
    return signer.id
