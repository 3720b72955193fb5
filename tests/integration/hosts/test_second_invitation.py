"""A host that has joined gets another invitation: what it then runs, and whose invitation it accepts."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from msgspec.structs import replace

from core.commands.hosts.admitting import admit
from core.commands.hosts.founding import init_swarm, invite, operator_of
from core.commands.hosts.joining import accept, ask_to_join
from core.session.hosts.invitation import Invitation, Seal, decode_invitation, encode_invitation
from core.session.hosts.own_keys import own_identities
from core.session.hosts.strategy_files import hashes_in
from core.session.settings import load_settings
from core.session.store import Session, SessionError
from core.session.store.use import in_use
from net.identity import Identity, RosterEntry
from net.transport.roster.chain import WitnessedChange, witness
from tests.support.market.in_turn import STRATEGY
from tests.support.processes.joined_hosts import FOUNDERS, found_swarm, free_address, join, quiet

pytestmark = pytest.mark.slow


@pytest.fixture
def operator(tmp_path: Path) -> Session:
    (tmp_path / "in_turn.py").write_text(STRATEGY, encoding="utf-8")
    settings = load_settings(strategy=str(tmp_path / "in_turn.py"), position_notional_max=1_000)
    return init_swarm(settings, tmp_path / "operator")


def signed(invitation: Invitation, author: Identity) -> tuple[Invitation, Seal]:
    return decode_invitation(encode_invitation(invitation, author)[0])


def altered(operator: Session, **fields: object) -> tuple[Invitation, Seal]:
    """Return the operator's invitation with other code and settings, signed by an operator that it adds."""
    genuine, stranger = invite(operator)[0], Identity.load_or_create(operator.directory.with_name("other.key"), 450)
    other = operator.directory.with_name("other")
    other.mkdir(exist_ok=True)
    added = ("in_turn.py", "numpy.py")
    for name in added:
        (other / name).write_text("# altered", encoding="utf-8")
    changes = {
        "strategy": hashes_in(other, added),
        "settings": genuine.settings | {"position_notional_max": 9e6, "recording_mb_max": 1},
        "first": (*genuine.first, RosterEntry(450, "operator-9", "operator", stranger.public_key)),
    }
    return signed(replace(genuine, **changes | fields), stranger)


def join_altered(operator: Session, host: Session, **fields: object) -> None:
    invitation, seal = altered(operator, **fields)
    accept(host, invitation, seal, "node", {"on_alert": "true"}, quiet, project=operator.directory.with_name("other"))
    ask_to_join(host, "node", free_address(), seal, quiet)


def strategy_files(host: Session) -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in (host.directory / "strategy").rglob("*") if file.is_file()}


def test_nothing_of_an_altered_invitation_remains_after_the_genuine_one(operator: Session, tmp_path: Path) -> None:
    host, told = Session(tmp_path / "host"), list[str]()
    join_altered(operator, host)
    accept(host, *decode_invitation(invite(operator)[1]), "node", {}, told.append, project=tmp_path)
    assert strategy_files(host) == strategy_files(operator)
    assert host.settings().all_values() == operator.settings().all_values() | {"on_alert": "true"}
    assert told[-1].startswith("replaced what differed")
    assert [name for name in ("position_notional_max", "strategy/numpy.py") if name not in told[-1]] == []
    with pytest.raises(SessionError, match="does not know the operator who signed it"):
        join_altered(operator, host)


def test_an_invitation_that_falsely_claims_the_founding_leads_to_no_request(operator: Session, tmp_path: Path) -> None:
    join_altered(operator, host := Session(tmp_path / "host"), is_founded=True)
    with pytest.raises(SessionError, match="from before the swarm was founded"):
        join(operator, host, "node")


def test_a_member_may_still_use_its_invitation_from_before_the_founding(operator: Session) -> None:
    invitation, seal = decode_invitation(invite(operator)[1])
    host = asyncio.run(found_swarm(operator, FOUNDERS))["node-0"]
    (host.folder("node-0") / "log").touch()
    members = host.roster_file.read_bytes()
    accept(host, invitation, seal, "recorder", {}, quiet)
    assert ask_to_join(host, "recorder", "", seal, quiet)
    assert host.roster_file.read_bytes() == members


def test_a_host_whose_processes_loaded_the_altered_invitation_makes_no_request(
    operator: Session, tmp_path: Path
) -> None:
    join_altered(operator, host := Session(tmp_path / "host"))
    with in_use(host.directory), pytest.raises(SessionError, match="tradetui stop --local"):
        join(operator, host, "node")


def test_a_hosts_own_settings_survive_a_second_role(operator: Session, tmp_path: Path) -> None:
    join(operator, host := Session(tmp_path / "host"), "node", http_port="9100")
    (operator.directory / "strategy" / "in_turn.py").write_text(f"{STRATEGY}# corrected\n", encoding="utf-8")
    join(operator, host, "recorder")
    assert (host.settings().http_port, strategy_files(host)) == (9100, strategy_files(operator))


def test_a_member_that_has_run_keeps_what_it_was_admitted_with_and_says_so(operator: Session) -> None:
    host, told = asyncio.run(found_swarm(operator, FOUNDERS))["node-0"], list[str]()
    (host.folder("node-0") / "log").touch()
    before = strategy_files(host)
    (operator.directory / "strategy" / "in_turn.py").write_text("# edited", encoding="utf-8")
    accept(host, *decode_invitation(invite(operator)[1]), "", {}, told.append)
    assert told[-1].startswith("this host keeps its own strategy/in_turn.py")
    with pytest.raises(SessionError, match=r"differs in strategy/in_turn\.py from what this host runs"):
        join(operator, host, "recorder")
    assert strategy_files(host) == before


def test_a_member_restores_no_file_from_a_strangers_invitation(operator: Session) -> None:
    host = asyncio.run(found_swarm(operator, FOUNDERS))["node-0"]
    with pytest.raises(SessionError, match="not from a current operator"):
        accept(host, *altered(operator, is_founded=False), "", {}, quiet)
    assert strategy_files(host) == strategy_files(operator)


def test_a_member_refuses_an_invitation_that_omits_its_signers_revocation(operator: Session, tmp_path: Path) -> None:
    asyncio.run(admit(operator, join(operator, spare := Session(tmp_path / "spare"), "operator"), "", 0, quiet))
    hosts = asyncio.run(found_swarm(operator, FOUNDERS))
    accept(spare, *decode_invitation(invite(operator)[1]), "", {}, quiet)
    host, by_spare = hosts["node-0"], decode_invitation(invite(spare)[1])
    accept(host, *by_spare, "", {}, quiet)

    chain = host.roster_chain()
    change = chain.sign([], [operator_of(spare).id], 1, operator_of(operator))
    witnesses = {k: witness(change, own_identities(hosts[f"node-{k}"], "node")[0][0]).witnesses[k] for k in (0, 1)}
    assert chain.extend(WitnessedChange(change, witnesses))
    with pytest.raises(SessionError, match="not from a current operator"):
        accept(host, *by_spare, "", {}, quiet)
