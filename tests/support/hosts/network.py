"""A bridge in the sandbox's own network namespace, with one more namespace for each host."""

from __future__ import annotations

import itertools
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.support.hosts import sandbox

SUBNET = "10.77.0"
"""The sandbox itself is .254. No fault affects its links."""


def run(*command: object, script: str | None = None) -> None:
    """Run a system tool. Raises RuntimeError with its message."""
    ended = subprocess.run(list(map(str, command)), input=script, capture_output=True, text=True, check=False)
    if ended.returncode:
        raise RuntimeError(f"{' '.join(map(str, command))}: {ended.stderr.strip()}")


def inside(host: str) -> tuple[str, ...]:
    """Return the prefix that runs a command in a host's network namespace."""
    return "nsenter", f"--net=/run/netns/{host}"


class Network:
    """Hosts by name. `NAME` and `NAME.example` resolve through a private /etc/hosts."""

    def __init__(self) -> None:
        if not sandbox.is_inside:
            raise RuntimeError("a Network changes interfaces and mounts, so it must be created through `in_sandbox`")
        self.addresses: dict[str, str] = {}
        self._tables = (f"fault{number}" for number in itertools.count())
        self._names = Path("/run/names")
        self._names.write_text("127.0.0.1 localhost\n", encoding="utf-8")
        run("mount", "--bind", self._names, "/etc/hosts")
        script = f"link add hub type bridge\naddress add {SUBNET}.254/24 dev hub\nlink set hub up\nlink set lo up\n"
        run("ip", "-batch", "-", script=script)

    def add(self, host: str) -> str:
        """Create a host's namespace, and return its address."""
        number = len(self.addresses) + 1
        address = self.addresses[host] = f"{SUBNET}.{number}"
        outer = f"netns add {host}\nlink add port{number} master hub up type veth peer name uplink netns {host}\n"
        run("ip", "-batch", "-", script=outer)
        inner = f"link set lo up\naddress add {address}/24 dev uplink\nlink set uplink up\n"
        run(*inside(host), "ip", "-batch", "-", script=inner)
        with self._names.open("a", encoding="utf-8") as names:
            names.write(f"{address} {host} {host}.example\n")
        return address

    def forward(self, host: str, port: int, server: str) -> None:
        """Forward a TCP port of `host`'s loopback to `server`, which must `expose` it.

        The kernel forwards by address translation, so a partition acts on the connection as it would on a direct one.
        """
        self._translate(
            host,
            f"chain out {{ type nat hook output priority -100; "
            f"ip daddr 127.0.0.1 tcp dport {port} dnat to {self.addresses[server]}; }}\n"
            f"chain source {{ type nat hook postrouting priority 100; oifname uplink tcp dport {port} masquerade; }}",
        )

    def expose(self, server: str, port: int) -> None:
        """Let other hosts reach a TCP port on `server`'s loopback."""
        self._translate(
            server, f"chain in {{ type nat hook prerouting priority -100; tcp dport {port} dnat to 127.0.0.1; }}"
        )

    def _translate(self, host: str, chains: str) -> None:
        command = "echo 1 > /proc/sys/net/ipv4/conf/uplink/route_localnet && nft -f -"
        run(*inside(host), "sh", "-c", command, script=f"table ip forwarder {{\n{chains}\n}}\n")

    @contextmanager
    def dropping(self, links: Iterable[tuple[str, str]], percent: int = 100) -> Iterator[None]:
        """Drop a share of the packets on each link, which goes one way: from its first host to its second."""
        share = f"numgen random mod 100 < {percent}" if percent < 100 else ""
        rules = "".join(f"ip saddr {self.addresses[a]} ip daddr {self.addresses[b]} {share} drop\n" for a, b in links)
        with self._filtering((), "bridge", "forward", rules):
            yield

    @contextmanager
    def refusing(self, server: str) -> Iterator[None]:
        """Reset every TCP connection to `server`, as a server that is down does."""
        with self._filtering(inside(server), "ip", "input", "meta l4proto tcp reject with tcp reset\n"):
            yield

    @contextmanager
    def _filtering(self, prefix: tuple[str, ...], family: str, hook: str, rules: str) -> Iterator[None]:
        table = next(self._tables)
        chain = f"chain packets {{\ntype filter hook {hook} priority 0\n{rules}}}"
        run(*prefix, "nft", "-f", "-", script=f"table {family} {table} {{\n{chain}\n}}\n")
        try:
            yield
        finally:
            run(*prefix, "nft", "delete", "table", family, table)
