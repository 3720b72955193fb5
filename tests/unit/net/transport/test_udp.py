"""Emulated links: what the setting says is what datagrams get."""

from __future__ import annotations

from random import Random
from types import SimpleNamespace

import pytest

from net.transport.udp import HEADER_BYTES, QUEUE_S_MAX, EmulatedSender, LinkModel, LinkModelError, parse_links


def test_a_description_for_all_and_for_one_pair() -> None:
    links = parse_links("delay=4ms,jitter=1ms,loss=0.5%; 3-1: delay=0.04s")
    assert links.between(0, 1) == links.between(1, 0) == LinkModel(0.004, 0.001, 0.005)
    assert links.between(1, 3) == links.between(3, 1) == LinkModel(0.04)
    assert links
    assert not parse_links("")
    assert not parse_links("delay=0ms")


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("delay=4", "must be a time"),
        ("delay=11s", "up to 10 s"),
        ("loss=101%", "percentage"),
        ("loss=0.5", "percentage"),
        ("speed=4ms", "unknown"),
        ("delay=1ms,delay=2ms", "twice"),
        ("delay=1ms;delay=2ms", "two fault specifications"),
        ("0-0:delay=1ms", "not a pair"),
        ("0-1:delay=1ms;1-0:delay=1ms", "named twice"),
        ("jitter=1ms", "exceed"),
        ("rate=1MB", "such as 800kbit"),
        ("rate=0Mbit", "at least 100kbit"),
    ],
)
def test_a_bad_description_is_refused_with_the_reason(text: str, problem: str) -> None:
    with pytest.raises(LinkModelError, match=problem):
        parse_links(text)


def test_fates_follow_the_model_and_the_seed() -> None:
    model = LinkModel(0.004, 0.001, 0.1)
    fates = [model.fate(Random(7)) for _ in range(3)]
    assert fates[0] == fates[1] == fates[2]
    random = Random(7)
    many = [model.fate(random) for _ in range(10_000)]
    arrived = [fate for fate in many if fate is not None]
    assert 0.08 < 1 - len(arrived) / len(many) < 0.12
    assert min(arrived) >= 0.003
    assert max(arrived) <= 0.005
    assert LinkModel().fate(random) == 0.0


@pytest.mark.parametrize("text", ["rate=800kbit", "rate=0.8Mbit", "rate=0.8 mbit/s", "rate=800kbps"])
def test_a_rate_is_read_as_people_write_it_and_the_lower_of_two_applies(text: str) -> None:
    link = parse_links(text).default
    assert link == link.plus(LinkModel(rate_bits_per_s=1e6)) == LinkModel(rate_bits_per_s=800e3)


def test_a_limited_link_sends_one_datagram_after_another_and_its_queue_is_bounded() -> None:
    delays_s = []
    loop = SimpleNamespace(time=lambda: 0.0, call_later=lambda delay_s, *_: delays_s.append(delay_s))
    sender = EmulatedSender(parse_links("delay=4ms,rate=1Mbit").default, None, loop, Random(0))
    datagram = bytes(1_000 - HEADER_BYTES)
    for _ in range(200):
        sender.send(datagram, None)
    assert delays_s[:3] == pytest.approx([0.012, 0.020, 0.028])
    assert QUEUE_S_MAX < max(delays_s) < QUEUE_S_MAX + 0.013
    assert sender.lost == 200 - len(delays_s)
    loop.time = lambda: 5.0
    sender.send(datagram, None)
    assert delays_s[-1] == pytest.approx(0.012), "an idle link saves up nothing"
