"""The commands of docs/guides/hosts.md, over real ssh: set up a swarm, then replace each host while it trades."""

from __future__ import annotations

import base64
import json
import re
import shutil
from pathlib import Path

import pytest

from net.identity import Identity
from tests.support.chaos import judge
from tests.support.hosts.host import Host
from tests.support.hosts.manual import documented
from tests.support.hosts.market import Exchange
from tests.support.hosts.network import Network
from tests.support.hosts.sandbox import in_sandbox, why_unavailable
from tests.support.hosts.ssh import SSH_TOOLS, Ssh, pull_the_plug
from tests.support.hosts.swarm import give_credentials, session_of, write_settings
from tests.support.waiting import until

ROLES = {"n": "node", "g": "gateway", "r": "recorder", "s": "operator", "l": "operator"}
"""By the first letter of a host's name."""
EXAMPLES = {"node": "n0", "gateway": "n0", "recorder": "r0", "operator": "spare"}
"""The host that the page uses for each role."""
FIRST = ("n0", "n1", "n2", "n3", "g0", "g1", "r0", "r1", "spare")
SUCCESSORS = dict(
    zip((*FIRST, "laptop"), ("n4", "n5", "n6", "n7", "g2", "g3", "r2", "r3", "spare2", "laptop2"), strict=True)
)
ALERTS, NOTIFY = Path("/run/alerts"), Path("/run/notify")


def admission(name: str) -> str:
    """Return the page's command that admits a host. `--role` stands in for comparing the fingerprints by eye."""
    role = ROLES[name[0]]
    line = documented(f"ssh {EXAMPLES[role]} tradetui join - --role {role}").replace(EXAMPLES[role], name)
    line = line.replace("/etc/venue.json", "venue-keys.json").replace("/usr/local/bin/notify", str(NOTIFY))
    return f"{line} --role {role}"


def replacement(name: str, member: str) -> str:
    """Return the page's command that replaces a member, with the flags that the new host's role needs."""
    line, role = documented("--replace node-2"), ROLES[name[0]]
    line = line.replace("ssh n4", f"ssh {name}").replace("node-2", f"{member} --role {role}")
    line = re.sub(r"tradetui join .*? &&", re.search(r"tradetui join [^|]*", admission(name))[0] + "&&", line)
    return line.replace(" && tradetui start >&2", "") if role == "operator" else line


class Desk:
    """The hosts, and the person who operates them."""

    def __init__(self, logs: Path) -> None:
        self.logs, self.network, self.ssh = logs, Network(), Ssh()
        self.exchange = Exchange(self.network, logs)
        self.hosts: dict[str, Host] = {}
        self.members = {"laptop": "operator-0"}
        self.operator = "laptop"
        ALERTS.touch()
        NOTIFY.write_text(f"#!/bin/sh\ncat >> {ALERTS}\n", encoding="utf-8")
        NOTIFY.chmod(0o755)

    def rack(self, name: str) -> Host:
        host = self.hosts[name] = Host(self.network, name, self.logs)
        self.ssh.serve(host)
        if ROLES.get(name[0]) == "node":
            shutil.copy(self.hosts["laptop"].home / "in_turn.py", host.home)
        if name == "laptop" or ROLES[name[0]] == "gateway":
            self.exchange.connect(host)
            give_credentials(host, self.exchange)
        return host

    async def type(self, script: str) -> str:
        return await self.ssh.shell(self.hosts[self.operator], script)

    async def admit(self, name: str, script: str) -> None:
        self.members[name] = re.findall(r"^admitted ([\w-]+)", await self.type(script), re.MULTILINE)[-1]

    def orders(self) -> list[judge.Order]:
        return judge.read_orders(self.exchange.record())

    async def trades(self) -> None:
        before = len(self.orders())
        await until(lambda: len(self.orders()) >= before + 6, 120, "orders at the exchange", every_s=0.25)

    async def set_up(self) -> None:
        await self.exchange.start()
        home = self.rack("laptop").home
        own = {"venue_keys": str(home / "venue-keys.json"), "toggles": "optimised", "alert_rate_max_minute": 60}
        # With frequent checkpoints, new nodes get the earlier orders only by fetching the history.
        checkpoints = {"checkpoint_interval_entries": 64}
        write_settings(home / "desk.toml", self.exchange.settings(home) | own | checkpoints)
        await self.type(documented("tradetui init"))
        for name in FIRST:
            self.rack(name)
            await self.admit(name, admission(name))
        for part in ("invite --found", "$host tradetui start"):
            # Each gateway has a host of its own here, so that every member is lost and replaced by itself.
            await self.type(documented(part).replace("n3", "n3 g0 g1"))
        await self.trades()

    def check_keys(self) -> None:
        """Assert that the private key of every member is on its own host, and nowhere else in any common encoding."""
        files = {
            path: path.read_bytes() for host in self.hosts.values() for path in host.home.rglob("*") if path.is_file()
        }
        roster = {entry.name: entry.public_key for entry in session_of(self.hosts[self.operator]).roster()}
        assert sorted(roster) == sorted(self.members.values())
        for name, member in self.members.items():
            file = session_of(self.hosts[name]).key_file(member)
            identity = Identity.load(file, 0)
            assert identity.public_key == roster[member]
            secret = bytes(identity.signing_key)
            forms = (secret, secret.hex().encode(), base64.b64encode(secret), file.read_bytes().splitlines()[1])
            found = [path for path, content in files.items() if any(form in content for form in forms)]
            assert found == [file], f"the key of {member} is in {found}"

    async def replace(self, name: str) -> str:
        """Destroy and replace a host, and return the alert that told of it."""
        host, member, told = self.hosts.pop(name), self.members.pop(name), len(ALERTS.read_bytes().splitlines())
        pull_the_plug(host)
        await host.destroy()
        if name == self.operator:
            self.operator = SUCCESSORS["spare"]

        def alerts() -> list[str]:
            texts = (json.loads(line)["text"] for line in ALERTS.read_bytes().splitlines()[told:])
            return [text for text in texts if re.search(rf"\b{member.replace('-', '[- ]')}(?![\w-])", text)]

        # An operator's machine runs no process, so only the revocation of its key can be reported.
        if not member.startswith("operator"):
            await until(
                lambda: [each for each in alerts() if "admitted" not in each],
                120,
                f"an alert about {member}",
                every_s=0.25,
            )
        await self.trades()
        self.rack(successor := SUCCESSORS[name])
        await self.admit(successor, replacement(successor, member))
        await until(alerts, 120, f"an alert about {member}", every_s=0.25)
        await self.trades()
        await self.verify()
        return next((each for each in alerts() if "admitted" not in each), alerts()[0])

    async def verify(self) -> dict[str, int]:
        """Assert that `verify` is clean and lacks no order's records, and return its counts."""
        output = await self.type("tradetui verify --json verdict.json")
        verdict = json.loads((self.hosts[self.operator].home / "verdict.json").read_bytes())
        assert verdict["has_all_orders"], output
        return verdict["counts"]

    async def check_books(self) -> None:
        """Halt, and assert that `verify` covers the exchange's whole record, although no first host is left."""
        await self.type("tradetui kill")
        for _ in range(5):  # the last fills may be on their way
            counts, orders = await self.verify(), self.orders()
            if counts["fills"] == (fills := sum(len(order.fills) for order in orders)):
                break
        assert counts["fills"] == fills, counts
        assert min(counts["decisions"], counts["orders sent"]) >= len(orders), counts
        assert counts["entries replayed"] < counts["entries"], "no log was truncated, so no history was needed"
        print(f"verify covers the exchange's {len(orders)} orders and {fills} fills: {counts}")


async def operate(logs: Path) -> list[judge.Order]:
    desk = Desk(logs)
    try:
        await desk.set_up()
        assert max(desk.ssh.logins().values()) <= 3, desk.ssh.logins()
        status = json.loads(await desk.type("tradetui status --json 2>/dev/null"))
        assert [each["name"] for each in status["members"] if each["state"] == "unknown"] == [], status
        assert status["leader_beside_gateway"] is False, status
        desk.check_keys()
        for name in SUCCESSORS:
            print(f"{name} was replaced; the alert: {await desk.replace(name)}", flush=True)
        desk.operator = SUCCESSORS["laptop"]
        print(status := await desk.type("tradetui status"))
        assert "incomplete" not in status
        await desk.check_books()
        desk.check_keys()
        return desk.orders()
    except Exception:
        shutil.copy(ALERTS, logs)
        for name, host in desk.hosts.items():
            shutil.copytree(host.home, logs / name, ignore=shutil.ignore_patterns("*.tmp", "*.wal"))
        raise


@pytest.mark.prove
@pytest.mark.swarm
@pytest.mark.timeout(1_800)
def test_a_swarm_is_set_up_over_ssh_and_survives_the_loss_of_every_host(tmp_path: Path) -> None:
    if reason := why_unavailable(*SSH_TOOLS):
        pytest.skip(reason)
    orders = in_sandbox(operate, tmp_path)
    assert judge.doubled(orders, judge.Books({}, [])) == []
    times_s = [order.time_s for order in orders]
    print(f"{len(orders)} orders; longest pause {judge.longest_pause(times_s, [(times_s[0], times_s[-1])])[1]:.1f} s")


def test_the_page_has_the_commands_that_the_long_test_types() -> None:
    assert admission("g1").endswith(
        "--address g1.example:7001 --venue-keys venue-keys.json | tradetui admit - --role gateway"
    )
    assert replacement("r2", "recorder-0") == (
        f"tradetui invite | ssh r2 'tradetui join - --role recorder --on-alert {NOTIFY} && tradetui start >&2' "
        "| tradetui admit - --replace recorder-0 --role recorder"
    )
