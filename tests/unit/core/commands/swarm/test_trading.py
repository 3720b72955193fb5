"""The exit code of `tradetui kill`, `reduce` and `resume` follows from the responses."""

from __future__ import annotations

import pytest

from core.commands.swarm.trading import is_obeyed
from core.model.state.signed_changes import TradingState
from core.observe.client.client import TradingAnswer

NO_QUORUM = "not committed within 5 s; the swarm may lack a quorum"


@pytest.mark.parametrize(
    ("state", "gateway", "swarm", "unconfirmed", "expected"),
    [
        ("halted", "the gateway is halted", NO_QUORUM, None, True),
        ("halted", "no response", "committed: trading is halted", None, True),
        ("active", "the gateway is halted, until the swarm has committed this", NO_QUORUM, None, False),
        ("active", "no response", "superseded by a newer change: trading is halted", None, False),
        ("halted", "", NO_QUORUM, (), True),
        ("active", "", NO_QUORUM, (), False),
        ("halted", "gateway-1: it is halted", NO_QUORUM, ("gateway",), False),
        ("halted", "", "committed: trading is halted", ("gateway",), True),
    ],
)
def test_a_change_has_effect_if_the_swarm_or_every_gateway_applied_it(
    state: str, gateway: str, swarm: str, unconfirmed: tuple[str, ...] | None, expected: bool
) -> None:
    assert is_obeyed(TradingAnswer(gateway, swarm, None, unconfirmed), TradingState(state)) is expected
