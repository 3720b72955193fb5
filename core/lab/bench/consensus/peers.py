"""Other consensus libraries under the same closed-loop load: PySyncObj if installed, etcd if on the PATH.

Both implement Raft. Like our consensus, PySyncObj is measured inside the leader's process. etcd is measured by a client
of its JSON gateway, with one persistent connection per proposal in flight. That client writes HTTP by hand, because it
shares the processors with etcd, and a general client would take more of their time.
"""

from __future__ import annotations

import asyncio
import base64
import importlib.util
import json
import shutil
import socket
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, ExitStack
from dataclasses import dataclass
from functools import partial
from typing import Any

from core.lab.bench.harness import scratch
from core.lab.bench.worker import ClusterError, running_worker
from core.session.process.module_command import module_command
from core.session.store import LOOPBACK

READY_TIMEOUT_S = 30.0
_PAYLOAD = base64.b64encode(bytes(128)).decode()


@dataclass(frozen=True, slots=True)
class PeerSystem:
    """Another consensus system to compare with.

    `measure(nodes, in_flight, warm_up_s, seconds)` returns `decided`, `took_s` and sorted `latencies_ms`.
    """

    name: str
    durable: bool
    measure: Callable[[int, int, float, float], Awaitable[dict[str, Any]]]


def installed_peers() -> list[PeerSystem]:
    peers = []
    if importlib.util.find_spec("pysyncobj") is not None:
        peers.append(PeerSystem("PySyncObj, in memory", False, partial(_measure_pysyncobj, False)))
        peers.append(PeerSystem("PySyncObj, each append synced", True, partial(_measure_pysyncobj, True)))
    if shutil.which("etcd") is not None:
        peers.append(PeerSystem("etcd", True, _measure_etcd))
    return peers


async def _measure_pysyncobj(
    durable: bool, nodes: int, in_flight: int, warm_up_s: float, seconds: float
) -> dict[str, Any]:
    addresses, workers = [f"{LOOPBACK}:{port}" for port in _free_ports(nodes)], []
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(scratch())
        for node in range(nodes):
            config = {"node": node, "addresses": addresses, "journal": f"{folder}/journal-{node}" if durable else None}
            command = module_command("core.lab.bench.consensus.pysyncobj_node", json.dumps(config))
            workers.append(await stack.enter_async_context(running_worker("PySyncObj", command, stop_s=0)))
        leaders = [worker for worker in workers if json.loads(await worker.ready())["leads"]]
        if not leaders:
            raise ClusterError("PySyncObj: its nodes disagree on the leader")
        return await leaders[0].ask(
            seconds + READY_TIMEOUT_S, in_flight=in_flight, warm_up_s=warm_up_s, seconds=seconds
        )


async def _measure_etcd(nodes: int, in_flight: int, warm_up_s: float, seconds: float) -> dict[str, Any]:
    ports = _free_ports(2 * nodes)
    urls = [f"http://{LOOPBACK}:{port}" for port in ports]
    members = ",".join(f"n{node}={url}" for node, url in enumerate(urls[nodes:]))
    async with AsyncExitStack() as stack:
        folder = stack.enter_context(scratch())
        for node, (client, peer) in enumerate(zip(urls[:nodes], urls[nodes:], strict=True)):
            command = [
                *("etcd", "--name", f"n{node}", "--data-dir", f"{folder}/n{node}", "--log-level", "error"),
                *("--listen-client-urls", client, "--advertise-client-urls", client),
                *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster", members),
            ]
            await stack.enter_async_context(running_worker("etcd", command, stop_s=0))
        leader = await _etcd_leader(ports[:nodes])
        latencies_ms: list[float] = []
        stop_at = time.perf_counter() + warm_up_s + seconds
        loops = asyncio.gather(*(_etcd_loop(leader, at, stop_at, latencies_ms) for at in range(in_flight)))
        await asyncio.sleep(warm_up_s)
        latencies_ms.clear()
        began = time.perf_counter()
        await loops
        took_s = time.perf_counter() - began
    return {"took_s": took_s, "latencies_ms": sorted(latencies_ms), "decided": len(latencies_ms)}


async def _etcd_leader(ports: list[int]) -> int:
    deadline = time.monotonic() + READY_TIMEOUT_S
    while time.monotonic() < deadline:
        for port in ports:
            try:
                reader, writer = await asyncio.open_connection(LOOPBACK, port)
                status = await _etcd_call(reader, writer, "/v3/maintenance/status", {})
                writer.close()
            except (OSError, asyncio.IncompleteReadError, ValueError):
                continue
            if status.get("leader") and status["leader"] == status["header"]["member_id"]:
                return port
        await asyncio.sleep(0.1)
    raise ClusterError(f"etcd: no leader within {READY_TIMEOUT_S:g} s")


async def _etcd_loop(port: int, key: int, stop_at: float, latencies_ms: list[float]) -> None:
    reader, writer = await asyncio.open_connection(LOOPBACK, port)
    body = {"key": base64.b64encode(str(key).encode()).decode(), "value": _PAYLOAD}
    while (began := time.perf_counter()) < stop_at:
        answer = await _etcd_call(reader, writer, "/v3/kv/put", body)
        if "error" in answer:
            raise ClusterError(f"etcd: {answer['error']}")
        latencies_ms.append((time.perf_counter() - began) * 1e3)
    writer.close()


async def _etcd_call(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, path: str, body: dict[str, str]
) -> dict[str, Any]:
    data = json.dumps(body).encode()
    writer.write(f"POST {path} HTTP/1.1\r\nHost: {LOOPBACK}\r\nContent-Length: {len(data)}\r\n\r\n".encode() + data)
    head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1").lower()
    length = int(head.split("content-length:", 1)[1].split("\r\n", 1)[0])
    answer: dict[str, Any] = json.loads(await reader.readexactly(length))
    return answer


def _free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        return [stack.enter_context(socket.create_server((LOOPBACK, 0))).getsockname()[1] for _ in range(count)]
