"""Turns an invitation into this host's session directory, and creates the host's own key.

The address and files are checked first, because admitting a host that cannot run leaves the swarm one member short.
"""

from __future__ import annotations

import errno
import json
import os
import shlex
import shutil
import socket
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from core.commands.hosts.founding import known_members
from core.model.text.masking import mask_url
from core.session.credentials import CredentialsError, load_credentials
from core.session.hosts.invitation import (
    INPUT_SETTINGS,
    SESSION_FILES,
    Invitation,
    Seal,
    digest_of,
    fingerprint,
    input_path,
    private_settings,
)
from core.session.hosts.own_keys import HOST_ROLES, joining_key_file, own_identities
from core.session.hosts.request import JoinRequest, encode_request, member_address
from core.session.hosts.strategy_files import FOLDER, hashes_in, read_deployed, store_hashes, strategy_hashes
from core.session.process.module_command import KEY_VARIABLE, SECRET_VARIABLE
from core.session.settings import ENVIRONMENT_PREFIX, ConfigError, Settings, load_settings, read_toml, write_settings
from core.session.store import Session, SessionError, machine
from core.session.store.takeover import sync_tree
from core.session.store.use import is_in_use
from core.session.trust import session_actions
from net.identity import Identity, Roster, parse_address
from net.storage.files import replace_file, sync_folder
from net.transport.loopback import family_of, host_port, is_loopback
from net.transport.roster.chain import RosterChain

_TUNING: Final = ("http_port", "gpu", "recording_mb_max", "alert_rate_max_minute", "restart_delay_ms")
_NEEDED_BY: Final = {
    "headlines": ("node",),
    "market_address": ("node", "gateway", "recorder"),
    "venue_address": ("gateway",),
    "data": ("node", "gateway"),
    "patterns": ("node",),
}
"""For each setting that an invitation may omit, the roles that cannot run without it."""
_SEAL_FILE: Final = "invitation-seal"
"""Holds the signature of the invitation with which this host last asked to join."""
_NAMES_SHOWN: Final = 10
_OTHER_MEMBERS: Final = "the invitation's members do not follow from those that this host knows; ask for a new one"
STANDBY_NEEDS_VENUE: Final = (
    "a gateway on another host needs an outside venue: the embedded venue and its account exist only on the first "
    "gateway's host. Create the swarm with `tradetui init --venue-address ...`; `tradetui exchange` runs such a venue"
)


def host_settings(invitation: Invitation, config: Path | None, given: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings that this host chooses itself: from `given`, else the environment, else the file `config`.

    Raises ConfigError for a setting that must be the same on every host.
    """
    allowed = (*private_settings(), *invitation.withheld, *invitation.inputs, *_TUNING)
    variables = {name: os.environ.get(f"{ENVIRONMENT_PREFIX}{name.upper()}") for name in allowed}
    chosen = ({} if config is None else read_toml(config)) | {k: v for k, v in variables.items() if v} | dict(given)
    for name, value in chosen.items():
        if name not in allowed and invitation.settings.get(name) != value:
            raise ConfigError(f"{name} cannot be chosen for one host; these settings can: {', '.join(allowed)}")
    return chosen


def check_address(role: str, address: str, listen: str, *, is_running: bool) -> None:
    """Raise SessionError or IdentityError unless a member of `role` can be reached on this host at `address`.

    `listen` is the local address, if it differs. If `is_running`, a port in use is accepted, because the session's own
    processes may hold it.
    """
    if role not in ("node", "gateway"):
        if address or listen:
            raise SessionError("--address and --listen are only for --role node or gateway; others do not listen")
        return
    if not address:
        raise SessionError(f"a {role} needs --address HOST:PORT, the UDP address at which the other hosts reach it")
    host, port = member_address(address)
    anywhere = f"--listen {host_port('::' if ':' in host else '0.0.0.0', port)}"
    if listen:
        host, port = parse_address(listen)
    given = f"--listen {listen}" if listen else f"--address {address}"
    try:
        local = socket.getaddrinfo(host, port, family_of(host), socket.SOCK_DGRAM)[0][4]
    except (OSError, UnicodeError):
        raise SessionError(f"{given}: this host finds no IPv4 address for that name; give an IP address") from None
    if is_loopback(str(local[0])) and not is_loopback(host):  # Debian lists a host's own name as 127.0.1.1.
        raise SessionError(
            f"{given}: on this host the name means {local[0]}, which other hosts cannot reach; give the IP address "
            f"instead, or add {anywhere}"
        )
    try:
        with socket.socket(family_of(host), socket.SOCK_DGRAM) as probe:
            probe.bind(local)
    except OSError as error:
        if error.errno == errno.EADDRNOTAVAIL:
            raise SessionError(
                f"{given}: {local[0]} is not an address of this host; correct it, or behind NAT use {anywhere}"
            ) from None
        if error.errno != errno.EADDRINUSE or not is_running:
            raise SessionError(f"{given}: cannot listen there ({error.strerror}); choose another port") from None


def _check_own_files(role: str, settings: Settings) -> None:
    """Raise SessionError if a gateway could not read its venue's keys, or a recorder could not run its command."""
    if role == "gateway" and settings.venue_address and settings.venue_keys:
        if not Path(settings.venue_keys).is_file():
            raise SessionError(f"--venue-keys: there is no file {settings.venue_keys} on this host; put it there first")
        try:
            load_credentials(Path(settings.venue_keys))
        except CredentialsError as error:
            raise SessionError(str(error)) from None
    if role == "recorder" and settings.on_alert and not settings.on_alert.startswith(("http:", "https:")):
        program = shlex.split(settings.on_alert)[0]
        if shutil.which(program) is None:
            raise SessionError(f"--on-alert: {program} is missing or not executable on this host; install it first")


def accept(
    session: Session,
    invitation: Invitation,
    seal: Seal,
    role: str,
    own: Mapping[str, Any],
    say: Callable[[str], None],
    *,
    project: Path = Path(),
) -> None:
    """Create, update or repair this host's session directory. `role` is empty if the host requests no new role.

    A request names its invitation, so with a `role` the directory afterwards holds exactly what `invitation` does.
    A node's host takes the strategy's files that it lacks from the folder `project`.
    Raises SessionError, ConfigError or OSError, after removing the directory if this call created it.
    """
    gateways = invitation.chain().keys_ever("gateway").values()
    if role == "gateway" and gateways and not _has_outside_venue(invitation) and not _holds_any(session, gateways):
        raise SessionError(STANDBY_NEEDS_VENUE)
    is_new = not (session.settings_file.exists() or session.is_joined)
    if is_new and session.directory.exists() and any(session.directory.iterdir()):
        raise SessionError(f"{session.directory} is not empty; choose another folder with --session")
    if is_new and not role:
        raise SessionError(f"this host has not joined yet; add --role, one of {', '.join(HOST_ROLES)}")
    if session.roster_file.exists() or session.founders_file.exists() or _key_files(session):
        _check_same_swarm(session, invitation, seal)
    if role and session.roster_file.exists() and not invitation.is_founded and not _was_genuine(session, invitation):
        # The stored members may come from an altered invitation that only claimed the founding.
        raise SessionError(
            "the invitation is from before the swarm was founded; ask for a new one, or, if the swarm has not been "
            f"founded, remove {session.directory} and join again"
        )
    if session.settings_file.exists():
        _update(session, invitation, role, own, say, project=project)
        return
    session.directory.mkdir(parents=True, exist_ok=True, mode=0o700)
    try:
        _create(session, invitation, role, own, say, project=project)
    except BaseException:
        if is_new:
            shutil.rmtree(session.directory, ignore_errors=True)
        raise
    if _key_files(session):
        say("restored session.toml; it lacks this host's own settings, such as on_alert, unless you gave them again")


def _key_files(session: Session) -> list[Path]:
    return list((session.directory / "keys").glob("*.key"))


def _holds_any(session: Session, public_keys: Collection[bytes]) -> bool:
    return any(Identity.load(file, 0).public_key in public_keys for file in _key_files(session))


def _has_outside_venue(invitation: Invitation) -> bool:
    return bool(invitation.settings.get("venue_address") or invitation.withheld.get("venue_address"))


def _update(
    session: Session,
    invitation: Invitation,
    role: str,
    own: Mapping[str, Any],
    say: Callable[[str], None],
    *,
    project: Path,
) -> None:
    for name in invitation.files if session.is_joined else ():
        if not (session.directory / name).exists():
            _store_file(session, name, invitation.files[name])
            say(f"restored {name}, which was missing")
    before = session.settings(to_run=True)
    chosen = _earlier_choices(session, invitation) | dict(own)
    if session.is_joined and (differing := _differences(session, invitation, chosen, own)):
        if not role:
            say(f"this host keeps its own {differing}, although the invitation differs; `join --role` replaces them")
        elif _has_run(session):
            raise SessionError(
                f"the invitation differs in {differing} from what this host runs; stop a host that awaits admission "
                "with `tradetui stop --local`, otherwise make them equal, or join in another folder with --session"
            )
        else:
            _create(session, invitation, role, chosen, say, project=project)
            say(f"replaced what differed from this invitation: {differing}")
            return
    elif session.is_joined:
        store_hashes(session, invitation.strategy)
    settings = _checked(load_settings(**before.all_values() | dict(own)), invitation, role, say)
    if settings != before:
        write_settings(settings, session.settings_file)
    _store_members(session, invitation)
    if session.is_joined and _runs_strategy(session, role):
        copy = session.directory / FOLDER
        lacking = {name: each for name, each in invitation.strategy.items() if not (copy / name).exists()}
        for name, contents in read_deployed(project, lacking).items():
            _store_file(session, name, contents)
            say(f"restored {name}, which was missing")


def _runs_strategy(session: Session, role: str) -> bool:
    """Return whether this host is a node, or has asked or now asks to become one."""
    return role == "node" or any("node" in file.stem.split("-") for file in _key_files(session))


def _has_run(session: Session) -> bool:
    """Return whether a process has loaded this host's settings, or stored records that depend on them."""
    records = (path for pattern in ("node-*/*", "gateway*/*") for path in session.directory.glob(pattern))
    return is_in_use(session.directory) or any(records)


def _was_genuine(session: Session, invitation: Invitation) -> bool:
    """Return whether an operator of `invitation` signed the one with which this host last asked to join."""
    file = session.directory / _SEAL_FILE
    try:
        return msgspec.msgpack.decode(file.read_bytes(), type=Seal).is_by_operator(invitation.chain().roster)
    except (FileNotFoundError, msgspec.MsgspecError):
        return not file.exists()  # `init` and release 0.3 store no signature.


def _earlier_choices(session: Session, invitation: Invitation) -> dict[str, Any]:
    """Return the stored settings that this host may have chosen itself, and that `invitation` therefore leaves alone.

    If no operator of `invitation` signed the earlier one, only the settings that no invitation can set are kept.
    """
    values, names = session.settings().all_values(), list(private_settings())
    if _was_genuine(session, invitation) or _has_run(session):
        names += [*_TUNING, *(name for name, masked in invitation.withheld.items() if mask_url(values[name]) == masked)]
        names.append("quic")  # The setting is retired, but a stored session may hold its host's choice.
        for name, each in invitation.inputs.items():
            if (path := input_path(name, values[name])) and (not each.is_included or digest_of(path) == each.digest):
                names.append(name)
    return {name: values[name] for name in names}


def _differences(session: Session, invitation: Invitation, chosen: Mapping[str, Any], own: Collection[str]) -> str:
    """Name the stored settings, other than `own`, and the files that differ from the invitation's; empty if none do."""
    stored, invited = session.settings().all_values(), _settings(session, invitation, chosen).all_values()
    names = [name for name, value in invited.items() if name not in own and value != stored[name]]
    names += [name for name, data in invitation.files.items() if (session.directory / name).read_bytes() != data]
    held = strategy_hashes(session) | hashes_in(session.directory / FOLDER, invitation.strategy)
    names += [f"{FOLDER}/{name}" for name, each in invitation.strategy.items() if held.get(name, each) != each]
    names += _uninvited_files(session, invitation)
    return ", ".join(names[:_NAMES_SHOWN]) + (f" and {more} more" if (more := len(names[_NAMES_SHOWN:])) else "")


def _uninvited_files(session: Session, invitation: Invitation) -> list[str]:
    """Return the files that only an earlier invitation had. Once processes have run, any file may be theirs."""
    included = (f"inputs/{name}" for name, each in invitation.inputs.items() if each.is_included)
    folders = () if _has_run(session) else (FOLDER, *SESSION_FILES, *included)
    files = (file for name in folders for file in sorted((session.directory / name).rglob("*")) if file.is_file())
    names = (file.relative_to(session.directory).as_posix() for file in files if file != session.pause_file)
    invited = {*invitation.files, *(f"{FOLDER}/{name}" for name in invitation.strategy)}
    return [name for name in names if name not in invited]


def _store_file(session: Session, name: str, contents: bytes) -> None:
    if name.startswith(f"{FOLDER}/"):
        session.folder(FOLDER)  # Only its owner can enter it.
    file = session.directory / name
    file.parent.mkdir(parents=True, exist_ok=True)
    replace_file(file, contents)


def _settings(session: Session, invitation: Invitation, own: Mapping[str, Any]) -> Settings:
    copies = {
        name: str(session.directory / "inputs" / name / each.name)
        for name, each in invitation.inputs.items()
        if each.is_included
    }
    # Every setting is passed, so that none comes from this host's environment.
    values = Settings.model_construct().all_values() | invitation.settings | invitation.withheld | copies | dict(own)
    return load_settings(**values)


def _create(
    session: Session,
    invitation: Invitation,
    role: str,
    own: Mapping[str, Any],
    say: Callable[[str], None],
    *,
    project: Path,
) -> None:
    held = hashes_in(session.directory / FOLDER, invitation.strategy)
    lacking = {name: each for name, each in invitation.strategy.items() if held.get(name) != each}
    deployed = read_deployed(project, lacking) if _runs_strategy(session, role) else {}
    if not session.is_joined:  # Mark it first, so that the command can be repeated after any interruption.
        session.mark_joined()
    for name in (*_uninvited_files(session, invitation), *(f"{FOLDER}/{name}" for name in lacking)):
        (session.directory / name).unlink(missing_ok=True)
    for name, contents in (invitation.files | deployed).items():
        _store_file(session, name, contents)
    store_hashes(session, invitation.strategy)
    settings = _checked(_settings(session, invitation, own), invitation, role, say)
    session.machine_file.write_text(json.dumps(machine(), indent=1) + "\n", encoding="utf-8")
    _store_members(session, invitation)
    write_settings(settings, session.settings_file)
    sync_tree(session.directory)
    sync_folder(session.directory.parent)
    for action in session_actions(session, settings, invitation.chain().roster):
        say(f"members of this swarm {action.text}")
    session.mark_trusted()


def _checked(settings: Settings, invitation: Invitation, role: str, say: Callable[[str], None]) -> Settings:
    """Return `settings` if this host has the secrets and files that `role` needs. Raises SessionError."""
    _check_own_files(role, settings)
    for name, masked in invitation.withheld.items():
        value = getattr(settings, name)
        if role in _NEEDED_BY[name] and (value == masked or mask_url(value) != masked):
            raise SessionError(
                f"the setting {name} ({masked}) holds a secret, so the invitation lacks it; give the whole URL in "
                f"the variable {ENVIRONMENT_PREFIX}{name.upper()} or in a file named with --config"
            )
    for name in filter(invitation.inputs.__contains__, INPUT_SETTINGS if role else ()):
        path = Path(getattr(settings, name))
        if not path.exists() or digest_of(path) != invitation.inputs[name].digest:
            problem = (
                f"{path} is missing or differs from the operator's `{name}`; copy {invitation.inputs[name].name} to "
                f"this host, and name it with --set {name}=PATH"
            )
            if role in _NEEDED_BY[name]:
                raise SessionError(problem)
            say(f"reports will not work on this host: {problem}")
    return settings


def _check_same_swarm(session: Session, invitation: Invitation, seal: Seal) -> None:
    known, invited = known_members(session), invitation.chain()
    is_founded = session.roster_file.exists()
    differs = is_founded and invitation.is_founded and _keys(known.first) != _keys(invited.first)
    if differs or known.swarm_id != invited.swarm_id:
        raise SessionError(f"{session.directory} belongs to another swarm; choose another folder with --session")
    if not is_founded and not seal.is_by_operator(known.first):
        raise SessionError(
            "this host cannot check the invitation, because it does not know the operator who signed it; use one from "
            f"the machine that ran `tradetui init`, or remove {session.directory} and join again"
        )
    # The invitation's own list of members proves nothing: it may omit a revocation, or name any key as an operator.
    newest = RosterChain(known.first)
    if is_founded and not all(map(newest.extend, (*known.changes, *invitation.changes[known.revision :]))):
        raise SessionError(_OTHER_MEMBERS)
    if not seal.is_by_operator(newest.roster):
        raise SessionError("the invitation is not from a current operator of this host's swarm; ask for a new one")


def _keys(roster: Roster) -> dict[int, tuple[str, bytes]]:
    return {entry.id: (entry.role, entry.public_key) for entry in roster}


def _store_members(session: Session, invitation: Invitation) -> None:
    if not session.roster_file.exists():
        Roster(invitation.first).save(session.roster_file if invitation.is_founded else session.founders_file)
    if not session.roster_file.exists():
        return
    session.founders_file.unlink(missing_ok=True)
    chain = session.roster_chain()

    def fail(error: OSError) -> None:
        raise error

    chain.on_unstored = fail
    if not all(map(chain.extend, invitation.changes[chain.revision :])):
        raise SessionError(_OTHER_MEMBERS)


def ask_to_join(
    session: Session, role: str, address: str, seal: Seal, say: Callable[[str], None], *, new_key: bool = False
) -> str:
    """Return this host's signed request to join.

    A repeated request uses the same key, unless that key was revoked or `new_key` is set.
    """
    own = own_identities(session, role) if session.roster_file.exists() else []
    file, former = joining_key_file(session, role), {each.public_key for each in known_members(session).history()}
    if file.exists() and (new_key or (session.roster_file.exists() and Identity.load(file, 0).public_key in former)):
        file.unlink()
    if own and not new_key and not file.exists():
        identity = own[-1][0]
        say(f"this host is {own[-1][1].name} already; add --new-key to join as a new member")
    else:
        identity = Identity.load_or_create(file, 0)
    settings = session.settings()
    if role == "gateway" and settings.venue_address and not settings.venue_keys:
        say(f"no --venue-keys was given, so the gateway needs {KEY_VARIABLE} and {SECRET_VARIABLE} when it starts")
    if role == "recorder" and not settings.on_alert:
        say("no --on-alert was given, so this recorder will send no alerts")
    replace_file(session.directory / _SEAL_FILE, msgspec.msgpack.encode(seal))
    request = JoinRequest(role, identity.public_key, address, seal)
    say(f"request fingerprint {fingerprint(request.digest)} ({role}{f' at {address}' if address else ''})")
    return encode_request(request, identity)


def own_names(session: Session) -> list[str]:
    """Return the names of this host's members. As a side effect, newly admitted key files are renamed to match."""
    if not session.roster_file.exists():
        return []
    return [entry.name for role in HOST_ROLES for _, entry in own_identities(session, role)]
