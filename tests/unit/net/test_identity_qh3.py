"""Whatever library checks a signature, the verdict is libsodium's."""

from __future__ import annotations

import subprocess
import sys
from hashlib import sha512

import pytest
from nacl.bindings import crypto_core_ed25519_add
from nacl.exceptions import BadSignatureError
from nacl.signing import SigningKey, VerifyKey

from net import identity
from net.identity import Identity, is_surely_signed, quick_signature, verify_signature

ORDER = 2**252 + 27742317777372353535851937790883648493
"""The order of the group to which keys and signatures belong."""
ORDER_8 = bytes.fromhex("26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05")
KEY = SigningKey(bytes(range(32)))


def sodium_verifies(public_key: bytes, data: bytes, signature: bytes) -> bool:
    try:
        VerifyKey(public_key).verify(data, signature)
    except BadSignatureError:
        return False
    return True


def quick_library_verifies(public_key: bytes, data: bytes, signature: bytes) -> bool:
    with pytest.MonkeyPatch.context() as without_a_guard:
        without_a_guard.setattr(identity, "_is_beyond_doubt", lambda point: True)
        return is_surely_signed(public_key, data, signature)


def small_points() -> list[bytes]:
    """The eight points whose order is 8 or less."""
    points = [ORDER_8]
    while len(points) < 8:
        points.append(crypto_core_ed25519_add(points[-1], ORDER_8))
    return points


def signed_on(point: bytes, public_key: bytes, data: bytes) -> bytes:
    """What the owner of KEY can sign with `point` as the first half, as if that were 0 times the base point."""
    scalar = bytearray(sha512(bytes(KEY)).digest()[:32])
    scalar[0] &= 248
    scalar[31] = scalar[31] & 127 | 64
    challenge = int.from_bytes(sha512(point + public_key + data).digest(), "little")
    return point + (challenge * int.from_bytes(scalar, "little") % ORDER).to_bytes(32, "little")


def test_a_plain_signature_needs_no_second_look() -> None:
    pytest.importorskip("qh3")
    signature = KEY.sign(b"text").signature
    assert quick_signature(bytes(KEY), b"text") == signature
    assert is_surely_signed(bytes(KEY.verify_key), b"text", signature)
    assert not is_surely_signed(bytes(KEY.verify_key), b"texts", signature)


def test_a_liar_cannot_make_the_libraries_disagree() -> None:
    pytest.importorskip("qh3")
    own = bytes(KEY.verify_key)
    taken_by_one_only = set()
    for point in small_points():
        # A key beside the group: some of its signatures stand on `point`, and the quick library takes them.
        for key in (own, crypto_core_ed25519_add(own, ORDER_8)):
            for number in range(64):
                data = b"%d" % number
                signature = signed_on(point, key, data)
                verdict = sodium_verifies(key, data, signature)
                assert verify_signature(key, data, signature) == verdict
                if not verdict and quick_library_verifies(key, data, signature):
                    taken_by_one_only.add(point)
    assert taken_by_one_only == set(small_points())


def test_other_forms_of_a_signature_and_of_a_key_get_the_verdict_of_libsodium() -> None:
    own = bytes(KEY.verify_key)
    signature = KEY.sign(b"text").signature
    larger = int.from_bytes(signature[32:], "little") + ORDER
    beside = crypto_core_ed25519_add(signature[:32], ORDER_8)
    for other in (signature[:32] + larger.to_bytes(32, "little"), beside + signature[32:], bytes(64), b"\xff" * 64):
        assert verify_signature(own, b"text", other) == sodium_verifies(own, b"text", other)
    for key in (*small_points(), b"\xff" * 32, bytes(32)):
        for number in range(16):
            data = b"%d" % number
            for first in small_points():
                forged = first + bytes(32)
                assert verify_signature(key, data, forged) == sodium_verifies(key, data, forged)


def test_without_qh3_libsodium_judges_alone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(identity, "_library", lambda: None)
    identity._private_key.cache_clear()
    signer = Identity(0, KEY)
    signature = signer.sign(b"text")
    identity._private_key.cache_clear()
    assert not is_surely_signed(signer.public_key, b"text", signature)
    assert verify_signature(signer.public_key, b"text", signature)


SIGNING_ALONE = """
import sys
from net import identity

assert identity.quick_signature(bytes(32), b"")
assert "qh3" not in sys.modules
from qh3 import _hazmat

assert _hazmat is identity._library()
"""


@pytest.mark.slow
def test_signing_loads_only_the_extension_which_the_package_then_reuses() -> None:
    pytest.importorskip("qh3")
    subprocess.run([sys.executable, "-c", SIGNING_ALONE], check=True)
