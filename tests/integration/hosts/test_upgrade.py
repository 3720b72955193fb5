"""Swarms of release 0.2 (spread by hand) and later ones (joined hosts) are upgraded under load, one process at a time.

An old release comes from this repository's history, or from the checkout that its variable names. To see the pauses:
`pytest -s tests/integration/hosts/test_upgrade.py`
"""

from __future__ import annotations

import asyncio
import json
import shutil
import subprocess
import time
from pathlib import Path

import pytest

from core.accounting.node_book import replay_node
from core.client.client import running_epoch
from core.commands.hosts.admitting import admit
from core.commands.swarm.members import begin_rules
from core.model.rules import NEWEST_RULES
from core.model.verification import Verification
from core.node.optimistic.byzantine_round import RETRY_AFTER_S
from core.runtime.consoles import PlainConsole
from core.runtime.session import Session, gateway_name
from net.storage.log import LogDamaged
from tests.support.processes.joined_hosts import (
    PATIENCE_S,
    check_against_exchange,
    join,
    longest_pause_s,
    orders_arrive,
    quiet,
    settle,
    trading_site,
    watching,
)
from tests.support.processes.releases import FOUND, FOUNDER_NAMES, checkout, python_of, tradetui_of
from tests.support.tiers import sized
from tests.support.waiting import until

pytestmark = pytest.mark.swarm

CREATE = """
import json, pathlib
from core.runtime.session import create_session
from core.runtime.settings import load_settings
create_session(load_settings(**json.loads(sys.argv[1])), pathlib.Path(sys.argv[2]))
"""
COMMANDS = {"gateway": ("gateway",)} | {f"node-{node}": ("node", "--id", str(node)) for node in range(4)}


@pytest.fixture(scope="module")
def old_release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return checkout("3c4e57e", "OLD_RELEASE", tmp_path_factory)


@pytest.fixture(scope="module")
def release_0_3(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return checkout("55b7980c", "RELEASE_0_3", tmp_path_factory)


@pytest.fixture(scope="module")
def release_0_4(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return checkout("4abec614", "RELEASE_0_4", tmp_path_factory)


@pytest.fixture(scope="module")
def last_release(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return checkout("36c91ca0", "RELEASE_0_5", tmp_path_factory)


def spread(made: Path, name: str) -> Session:
    """Copy the session to a host, with only that host's private key."""
    host = Session(Path(shutil.copytree(made, made.with_name(name))))
    for key in (host.directory / "keys").glob("*.key"):
        if key != host.key_file(name):
            key.unlink()
    return host


async def upgrade(folder: Path, release: Path, toggles: str) -> None:
    async with trading_site(folder) as (processes, exchange, settings):
        own = {"venue_keys": str(exchange.keys_file)}
        chosen = json.dumps(settings | own | {"toggles": toggles, "pace": "5/s"})
        await asyncio.to_thread(subprocess.run, [*python_of(release, CREATE), chosen, folder / "made"], check=True)
        hosts = {name: spread(folder / "made", name) for name in (*COMMANDS, "operator-0")}
        operator = hosts["operator-0"]
        old = tradetui_of(release)
        for name, words in COMMANDS.items():
            processes.start(name, hosts[name], *words, program=old)
        await orders_arrive(exchange, "from the old release")
        steps: list[tuple[str, float]] = []

        # The addresses are on loopback, where only this tells a command that no supervisor is to be expected.
        operator.mark_joined()
        async with watching(operator) as client:

            def is_back(node: int) -> bool:
                rows = [each for each in client.snapshot().nodes if each.node == node and each.reachable]
                return any(each.rules_known > 2 and (each.lag_entries or 0) < 16 for each in rows)

            for name, words in COMMANDS.items():
                steps.append((name, time.time()))
                await processes.stop(name)
                processes.start(name, hosts[name], *words)
                if name != "gateway":
                    await until(lambda node=int(words[-1]): is_back(node), PATIENCE_S, f"the new {name}")
                await orders_arrive(exchange, f"after {name} was upgraded")

            steps.append(("rules", time.time()))
            await begin_rules(operator, PlainConsole(quiet=True))
            await until(lambda: client.snapshot().gateways[0].generation, PATIENCE_S, "the first generation")
            await orders_arrive(exchange, "under the new rules")

            steps.append(("standby", time.time()))
            standby = Session(folder / "standby")
            await admit(operator, join(operator, standby, "gateway", **own), "", 0, quiet)
            processes.start("gateway-1", standby, "gateway")
            states = ["active", "standby"]
            await until(lambda: [each.state for each in client.snapshot().gateways] == states, PATIENCE_S, "a standby")
            await orders_arrive(exchange, "with a standby")

            steps.append(("takeover", time.time()))
            processes.kill("gateway")
            await orders_arrive(exchange, "from the standby")
            ends_s = [*(began_s for _, began_s in steps[1:]), time.time()]
            await settle(client)
        await processes.stop("node-0")
        events = exchange.events()
        pauses = (f"{name} {longest_pause_s(events, a, b):.1f} s" for (name, a), b in zip(steps, ends_s, strict=True))
        print(f"{check_against_exchange(hosts['node-0'], 0, events)}; longest pauses: {', '.join(pauses)}")


@pytest.mark.timeout(900)
@pytest.mark.parametrize("toggles", ["optimised,m=bft", "optimised,m=raft"])
def test_a_hand_spread_swarm_is_upgraded_under_load(tmp_path: Path, old_release: Path, toggles: str) -> None:
    asyncio.run(upgrade(tmp_path, old_release, toggles))


async def single_round_is_logged(host: Session, copy: Path) -> None:
    """Wait for a single-round order in the log of node 0. After a slow or failed round, a leader takes two rounds."""

    def is_logged() -> bool:
        shutil.copy(host.folder("node-0") / "log", copy)
        try:
            decisions = replay_node(host, 0, copy).decisions.values()
        except LogDamaged:  # The node wrote while its log was being copied.
            return False
        return any(not each.batch().opinions for each in decisions)

    deadline_s = time.monotonic() + 5 * RETRY_AFTER_S
    while not await asyncio.to_thread(is_logged):
        assert time.monotonic() < deadline_s, "no order was decided in a single round"
        await asyncio.sleep(5)  # Frequent replays would add to the load that prevents a single round.


async def upgrade_joined_hosts(
    folder: Path, release: Path, toggles: str, rules: int, *, awaits_single_round: bool = False
) -> int:
    """Upgrade a swarm that starts under `rules`, and return the first epoch of the new rules."""
    async with trading_site(folder) as (processes, exchange, settings):
        settings |= sized({"pattern_count": 50, "pace": "2/s"}, full={"pace": "5/s"})
        chosen = json.dumps(settings | {"venue_keys": str(exchange.keys_file), "toggles": toggles})
        await asyncio.to_thread(subprocess.run, [*python_of(release, FOUND), chosen, folder / "operator"], check=True)
        hosts = {name: Session(folder / f"founder-{number}") for number, name in enumerate(FOUNDER_NAMES)}
        operator = Session(folder / "operator")
        old = tradetui_of(release)
        for name, host in hosts.items():
            processes.start(name, host, name.partition("-")[0], program=old)
        await orders_arrive(exchange, "from the old release")
        began_s = time.time()

        async with watching(operator) as client:

            def is_back(node: int) -> bool:
                rows = [each for each in client.snapshot().nodes if each.node == node and each.reachable]
                return any(each.rules_known == NEWEST_RULES and (each.lag_entries or 0) < 16 for each in rows)

            async def active_gateway() -> str:
                """Wait until one gateway is active and the other stands by, and return the active one's name."""
                wanted = ["active", "standby"]
                await until(lambda: sorted(states().values()) == wanted, PATIENCE_S, "an active gateway and a standby")
                return next(name for name, state in states().items() if state == "active")

            def states() -> dict[str, str]:
                return {gateway_name(each.id): each.state for each in client.snapshot().gateways}

            def all_report(verification: Verification) -> bool:
                return all(each.verification is verification for each in client.snapshot().nodes)

            # The active gateway is first, so that an old standby takes over, and is then replaced by a new one.
            first = await active_gateway()
            for name in sorted(hosts, key=lambda name: (name != first, name)):
                role, _, number = name.partition("-")
                await processes.stop(name)
                if role == "gateway":
                    await until(lambda name=name: states().get(name) != "active", PATIENCE_S, f"the end of {name}")
                processes.start(name, hosts[name], role)
                if role == "node":
                    await until(lambda number=number: is_back(int(number)), PATIENCE_S, f"the new {name}")
                else:
                    await active_gateway()
                await orders_arrive(exchange, f"after {name} was upgraded")

            assert (await running_epoch(client)).rules == rules
            assert all_report(Verification.OLD_RULES)
            await begin_rules(operator, PlainConsole(quiet=True))
            await orders_arrive(exchange, "under the new rules")
            upgraded = await running_epoch(client)
            assert upgraded.rules == NEWEST_RULES
            await until(lambda: all_report(Verification.PLANS), PATIENCE_S, "nodes that verify each order")
            if awaits_single_round:
                await single_round_is_logged(hosts["node-0"], folder / "log-copy")

            processes.kill(await active_gateway())
            await orders_arrive(exchange, "from the standby")
            ended_s = time.time()
            await settle(client)
            assert [each.disagreements for each in client.snapshot().nodes] == [()] * 4
        await processes.stop("node-0")
        events = exchange.events()
        pause_s = longest_pause_s(events, began_s, ended_s)
        print(f"{check_against_exchange(hosts['node-0'], 0, events)}; longest pause {pause_s:.1f} s")
    return upgraded.number


@pytest.mark.timeout(900)
def test_joined_hosts_of_release_0_3_are_upgraded_under_load(tmp_path: Path, release_0_3: Path) -> None:
    asyncio.run(upgrade_joined_hosts(tmp_path, release_0_3, "optimised", rules=3))


@pytest.mark.timeout(900)
def test_joined_hosts_of_the_last_release_are_upgraded_under_load(tmp_path: Path, last_release: Path) -> None:
    asyncio.run(upgrade_joined_hosts(tmp_path, last_release, "optimised,m=bft", rules=5))


@pytest.mark.timeout(900)
def test_a_byzantine_swarm_of_release_0_4_takes_one_round_once_it_is_upgraded(
    tmp_path: Path, release_0_4: Path
) -> None:
    epoch = asyncio.run(upgrade_joined_hosts(tmp_path, release_0_4, "b,s,o,x,p,c", rules=4, awaits_single_round=True))
    decisions = replay_node(Session(tmp_path / "founder-0"), 0).decisions.values()
    assert any(each.committed.epoch < epoch for each in decisions)
    assert {each.committed.epoch for each in decisions if not each.batch().opinions} == {epoch}
