"""Files, JSON and TOML are read up to their limits and refused beyond them."""

from __future__ import annotations

import json
import os
import threading
import tomllib
from pathlib import Path

import pytest

from net import bounded
from net.bounded import DIGITS_MAX, KIB, NESTING_MAX, LimitError
from tests.support.waiting import TIMEOUT_S


def test_a_file_is_read_up_to_the_limit(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.write_bytes(b"x" * KIB)
    assert bounded.read_bytes(file, KIB) == b"x" * KIB
    file.write_bytes(b"x" * (KIB + 1))
    with pytest.raises(LimitError, match="file is larger than 1 KiB, the limit for a roster"):
        bounded.read_bytes(file, KIB, "a roster")


def test_an_endless_device_is_refused() -> None:
    with pytest.raises(LimitError, match="larger than 1,000 bytes"):
        bounded.read_bytes(Path("/dev/zero"), 1000)


def test_a_pipe_is_read_to_its_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bounded, "PIPE_WAIT_S", TIMEOUT_S)
    os.mkfifo(pipe := tmp_path / "pipe")
    writer = threading.Thread(target=pipe.write_text, args=("a" * 200_000, "utf-8-sig"))
    writer.start()
    assert bounded.read_text(pipe, 200_003) == "a" * 200_000
    writer.join()


def test_a_pipe_without_a_writer_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(bounded, "PIPE_WAIT_S", 0.01)
    os.mkfifo(pipe := tmp_path / "pipe")
    with pytest.raises(LimitError, match="did not end"):
        bounded.read_bytes(pipe, KIB)


def test_json_is_parsed_up_to_the_limits() -> None:
    text = "[" * NESTING_MAX + "9" * DIGITS_MAX + "]" * NESTING_MAX
    assert bounded.parse_json(text) == json.loads(text)


@pytest.mark.parametrize("depth", [NESTING_MAX + 1, 100_000])
def test_deep_nesting_is_refused(depth: int) -> None:
    arrays = "[" * depth + "]" * depth
    with pytest.raises(LimitError, match=r"^it is nested more than 64 levels deep$"):
        bounded.parse_json(arrays, "it")
    for text in (f"a = {arrays}", "a." * depth + "a = 1", "[" + "'a' . " * depth + "a]"):
        with pytest.raises(LimitError, match="nested"):
            bounded.parse_toml(text)


@pytest.mark.parametrize("digits", [DIGITS_MAX + 1, 100_000])
def test_long_integers_are_refused(digits: int) -> None:
    with pytest.raises(LimitError, match="more than 100 digits"):
        bounded.parse_json(f'{{"a": [-{"9" * digits}]}}')
    for prefix in ("", "0x"):
        with pytest.raises(LimitError, match="more than 100 digits"):
            bounded.parse_toml(f"a = {prefix}{'9' * digits}")


def test_dots_in_toml_strings_comments_and_floats_are_not_nesting() -> None:
    dots = "a." * 100
    text = f'# {dots}\na = "\\"{dots}"\nb = \'{dots}\'\nc = """\n"{dots}""""\nd = \'\'\'\n{dots}\'\'\'\n'
    text += f"e = {[0.5] * 100}"
    assert bounded.parse_toml(text) == tomllib.loads(text)


def test_syntax_errors_keep_their_classes() -> None:
    with pytest.raises(json.JSONDecodeError):
        bounded.parse_json("[")
    with pytest.raises(tomllib.TOMLDecodeError):
        bounded.parse_toml('a = "')


def test_long_values_lose_their_middle() -> None:
    assert bounded.shorten("abcdefgh", 8) == "abcdefgh"
    assert bounded.shorten("abcdefghi", 8) == "abcde…hi"
