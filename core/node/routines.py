"""The routine work of a node that belongs to no single component."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from core.market.live.quiet_period import QUIET
from core.model.messages import Control, application
from core.model.records import Severity
from core.node.checkpoint import NodeCheckpoint
from core.node.events import EventLog
from core.node.observer import ConsensusObserver
from core.session.process.kernel_compiling import CompilerError, KernelSwitch, all_compiled, compile_in_subprocess
from core.session.process.waiting import wait_until
from core.session.store import GATEWAY_ID
from core.strategy.trader import Trader
from net.consensus.membership import byzantine_quorum
from net.consensus.replica.core import Replica
from net.messages import Channel
from net.transport.endpoint import Endpoint

LEARN_INTERVAL_S = 1.0
"""How often a node checks its links and requests missing proofs. Despite the name, it does not pace learning."""
LESSONS_INTERVAL_S = 0.5
"""How often closed trades are stored. Each write has a fixed cost, but a second's trades block the loop for 10 ms."""
ALONE_INTERVALS = 30
"""A node that is connected to under half of its peers for this many `LEARN_INTERVAL_S` dials every node in the roster,
because those peers may have been replaced."""
ROUND_TRIPS_INTERVAL_S = 0.5
"""A busy link between hosts measures its round-trip time about this often."""
FIRST_LINKS_WAIT_S = 0.5
FIRST_LINKS_CHECK_S = 0.005


async def switch_kernels(kernels: KernelSwitch, events: EventLog) -> None:
    """Replace the numpy fallbacks with the compiled kernels as they become available."""
    await kernels.run()
    events.add(Severity.INFO, "all kernels are compiled: the numpy fallback is no longer used")


async def compile_kernels(events: EventLog) -> None:
    if all_compiled():
        return
    try:
        await compile_in_subprocess(lambda line: events.add(Severity.INFO, f"compiling kernels: {line}"))
    except CompilerError as error:
        events.add(Severity.ERROR, f"the kernels failed to compile, falling back to numpy: {error}")


async def wait_for_first_links(peers: Sequence[int], is_connected: Callable[[int], bool]) -> None:
    """Wait briefly until this node and its connected `peers` form a quorum.

    A proposal that is sent any sooner is lost, and consensus repeats it only after its resend interval.
    """
    needed = byzantine_quorum(len(peers) + 1) - 1
    await wait_until(lambda: sum(map(is_connected, peers)) >= needed, FIRST_LINKS_WAIT_S, FIRST_LINKS_CHECK_S)


async def learn_forever(trader: Trader) -> None:
    while True:
        await QUIET.sleep(LESSONS_INTERVAL_S)
        trader.learn()


async def check_peers_forever(observer: ConsensusObserver, endpoint: Endpoint, checkpoint: NodeCheckpoint) -> None:
    """Every second, request missing proofs and check whether this node is isolated."""
    intervals_alone = 0
    while True:
        await QUIET.sleep(LEARN_INTERVAL_S)
        peers = observer.peers()
        connected = sum(map(endpoint.connected, peers))
        if 2 * connected >= len(peers):
            intervals_alone = 0
        else:
            intervals_alone += 1
        if intervals_alone == ALONE_INTERVALS:
            observer.dial_everybody()
        if checkpoint.entries_unproven:
            endpoint.broadcast(peers, application(Channel.CONTROL, Control.PROOFS_WANTED))


async def report_round_trips_forever(endpoint: Endpoint, replica: Replica) -> None:
    """Pass the links' round-trip times to the replica, which chooses the route of its votes from them.

    This runs in every mode, so that the choice is ready when Byzantine votes begin.
    """
    while True:
        await QUIET.sleep(ROUND_TRIPS_INTERVAL_S)
        links = endpoint.links(below=GATEWAY_ID)
        round_trips_s = {link.peer: link.round_trip_ms / 1e3 for link in links if link.round_trip_ms > 0}
        replica.observe_round_trips(round_trips_s, endpoint.round_trip_limits_s())
