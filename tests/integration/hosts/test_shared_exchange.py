"""The settings file of docs/guides/hosts.md, and its commands that share one `tradetui exchange`, over real ssh."""

from __future__ import annotations

import asyncio
import json
from pathlib import Path

import pytest

from core.exchanges.connectors.live_venue import needs_leave
from core.session.settings import load_settings, read_toml
from tests.support.chaos import judge
from tests.support.hosts.host import Host
from tests.support.hosts.manual import documented, documented_settings
from tests.support.hosts.market import STRATEGY
from tests.support.hosts.network import Network
from tests.support.hosts.sandbox import in_sandbox, why_unavailable
from tests.support.hosts.ssh import SSH_TOOLS, Ssh, pull_the_plug
from tests.support.waiting import until

HOSTS = ("n0", "n1", "n2", "n3")
MEMBERS = [*((host, "node") for host in HOSTS), ("n0", "gateway"), ("n1", "gateway")]


def write_files(folder: Path) -> None:
    (folder / "desk.toml").write_text(documented_settings(), encoding="utf-8")
    (folder / "my_strategy.py").write_text(STRATEGY, encoding="utf-8")


async def rehearse(logs: Path) -> list[judge.Order]:
    network, ssh = Network(), Ssh()
    hosts = {name: Host(network, name, logs) for name in ("laptop", *HOSTS)}
    laptop = hosts["laptop"]
    laptop.environment["TMPDIR"] = str(laptop.home)
    for host in hosts.values():
        ssh.serve(host)
    write_files(laptop.home)

    async def run(line: str) -> str:
        return await ssh.shell(laptop, line.replace(" r0 r1", "").replace(" spare", ""))

    def orders() -> list[judge.Order]:
        (journal,) = laptop.home.glob("tradetui-exchange-*/venue.journal")
        return judge.read_orders(journal.read_bytes())

    async def active_gateways() -> list[str]:
        members = json.loads(await run("tradetui status --json 2>/dev/null"))["members"]
        return [each["name"] for each in members if each["state"] == "active"]

    # Background commands must not keep the shell's output open.
    await run(f"exec > exchange.log 2>&1; {documented('tradetui exchange')}")
    await until(lambda: "API key" in (laptop.home / "exchange.log").read_text(), 120, "the exchange")
    await run(f"exec > tunnels.log 2>&1; {documented('ssh -fN')}")
    await run(documented("umask 077"))
    await run(documented("tradetui init"))
    await run(documented("cat > my_strategy.py"))
    for name, role in MEMBERS:
        line = documented(f"ssh n0 tradetui join - --role {role}").replace("n0", name)
        await run(f"{line.replace('/etc/venue.json', 'venue.json')} --role {role}")
    await run(documented("invite --found"))
    await run(documented("$host tradetui start"))
    await until(lambda: len(orders()) >= 4, 180, "orders")

    async with asyncio.timeout(120):
        while not (gateways := await active_gateways()):  # On a busy machine, a gateway may respond too late.
            await asyncio.sleep(1)
    (active,) = gateways
    pull_the_plug(hosts["n0" if active == "gateway" else "n1"])
    await asyncio.sleep(1)
    before = len(orders())
    await until(lambda: len(orders()) >= before + 4, 120, "orders from the standby")
    return orders()


@pytest.mark.swarm
@pytest.mark.timeout(900)
def test_hosts_trade_at_one_local_exchange_through_a_takeover(tmp_path: Path) -> None:
    if reason := why_unavailable(*SSH_TOOLS):
        pytest.skip(reason)
    assert judge.doubled(in_sandbox(rehearse, tmp_path), judge.Books({}, [])) == []


def test_the_settings_file_is_valid_and_needs_no_permit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_files(tmp_path)
    monkeypatch.chdir(tmp_path)
    settings = load_settings(**read_toml(tmp_path / "desk.toml"))
    assert (settings.position_notional_max, needs_leave(settings)) == (50_000, False)
    assert (settings.toggles, settings.capital, settings.existing_holdings) == ("optimised,m=bft", 100_000, "keep")
