"""A gateway's links follow the toggles that f + 1 voters report, also after a restart."""

from __future__ import annotations

from pathlib import Path

from core.model.toggles import BASELINE, OPTIMISED, LinkToggles
from core.orders.gateway.in_force import GatewayToggles
from net.identity import Identity
from net.transport.endpoint import Endpoint
from net.transport.settings import TransportSettings
from net.wire.kinds import CodecKind
from tests.support.net.endpoints import Member, roster_of

OFF, ON = LinkToggles.of(BASELINE), LinkToggles.of(OPTIMISED)
ALL_ON = TransportSettings(codec=CodecKind.CAPNP, multiplexing=True, zero_rtt=True)
VOTERS = (0, 1, 2, 3)


def gateway(folder: Path) -> tuple[GatewayToggles, Endpoint]:
    identity = Identity.generate(0)
    endpoint = Member(identity, roster_of([identity]), TransportSettings()).endpoint
    return GatewayToggles(endpoint, OFF, folder / "toggles"), endpoint


def test_it_takes_two_connected_voters_of_four(tmp_path: Path) -> None:
    toggles, endpoint = gateway(tmp_path)
    for node in (0, 0, 7):
        toggles.hear(node, ON, VOTERS)
    toggles.forget(0)
    toggles.hear(1, ON, VOTERS)
    assert endpoint.settings == TransportSettings()
    toggles.hear(2, ON, VOTERS)
    assert endpoint.settings == ALL_ON
    toggles.hear(3, OFF, VOTERS)
    assert endpoint.settings == ALL_ON


def test_a_restarted_gateway_accepts_0_rtt_before_any_node_reports(tmp_path: Path) -> None:
    toggles, _ = gateway(tmp_path)
    for node in (0, 1):
        toggles.hear(node, ON, VOTERS)
    assert gateway(tmp_path)[1].settings == ALL_ON
    (tmp_path / "toggles").write_bytes(b"\xc1")
    assert gateway(tmp_path)[1].settings == TransportSettings()
