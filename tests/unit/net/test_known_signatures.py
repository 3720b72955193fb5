"""A process verifies a signature once, and what it remembers makes no other signature valid."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from net import identity
from net.identity import Identity, verify_signature
from net.known_signatures import GENERATION_SIZE, KNOWN_SIGNATURES, KnownSignatures

OWN = Identity.generate(0)
PEER = Identity.generate(1)


@pytest.fixture
def library(monkeypatch: pytest.MonkeyPatch) -> Mock:
    spy = Mock(wraps=identity.libsodium_verifies)
    monkeypatch.setattr(identity, "libsodium_verifies", spy)
    return spy


def test_a_peers_signature_is_verified_once_and_an_own_one_never(library: Mock) -> None:
    signature = PEER.sign(b"vote")
    with KNOWN_SIGNATURES.remembering():
        for _ in range(2):
            assert verify_signature(PEER.public_key, b"vote", signature)
            assert verify_signature(OWN.public_key, b"vote", OWN.sign(b"vote"))
    library.assert_called_once_with(PEER.public_key, b"vote", signature)


def test_another_key_text_or_signature_is_refused_every_time() -> None:
    with KNOWN_SIGNATURES.remembering():
        signature = OWN.sign(b"vote")
        for _ in range(2):
            assert not verify_signature(PEER.public_key, b"vote", signature)
            assert not verify_signature(OWN.public_key, b"veto", signature)
            assert not verify_signature(OWN.public_key, b"vote", OWN.sign(b"veto"))


def test_nothing_is_remembered_outside_a_swarms_process(library: Mock) -> None:
    for _ in range(2):
        assert verify_signature(OWN.public_key, b"vote", OWN.sign(b"vote"))
    assert library.call_count == 2


def test_only_the_latest_signatures_are_kept() -> None:
    known = KnownSignatures()
    texts = [b"%d" % number for number in range(3 * GENERATION_SIZE)]
    with known.remembering():
        for text in texts:
            known.add(b"key", text, b"signature")
        assert [text for text in texts if known.has(b"key", text, b"signature")] == texts[GENERATION_SIZE:]
