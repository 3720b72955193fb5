"""Files beyond a limit, or of the wrong shape, are refused in one short sentence."""

from __future__ import annotations

import io
import json
import os
import zipfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.commands.launch.sweep_run import read_spec
from core.lab.bench.published.all import BenchStore
from core.lab.bench.published.document import PublishError, read_document
from core.observe.analysis import experiment_log
from core.observe.client.place import LocalPlace
from core.observe.report.comparison import load_series
from core.observe.report.stored_experiments import read_stored_experiments
from core.session.credentials import CredentialsError, load_credentials
from core.session.settings import ConfigError, load_settings
from core.session.store import OPERATOR_ID, SessionError, create_session
from core.strategy.patterns.library import mined_library
from net.identity import Identity, IdentityError, Roster
from tests.support.paths import REPOSITORY
from tui.keys import keys_file, own_keys
from tui.themes import own_themes

DEEP = "[" * 5_000 + "]" * 5_000


def sparse(path: Path, size_bytes: int = 32 << 20) -> Path:
    path.touch(0o600)
    os.truncate(path, size_bytes)
    return path


@pytest.mark.parametrize(
    ("read", "error"),
    [
        (Roster.load, IdentityError),
        (lambda path: Identity.load_or_create(path, 0), IdentityError),
        (load_credentials, CredentialsError),
        (load_series, SessionError),
        (read_document, PublishError),
        (lambda path: BenchStore(path, {}), SessionError),
        (experiment_log.read_experiments, OSError),
    ],
)
def test_an_oversized_file_is_refused(tmp_path: Path, read: Callable[[Path], object], error: type[Exception]) -> None:
    with pytest.raises(error, match=r"is larger than \d+ [KM]iB, the limit for"):
        read(sparse(tmp_path / "file"))


@pytest.mark.parametrize(
    ("read", "error", "text"),
    [
        (Roster.load, IdentityError, f"member = {DEEP}"),
        (Roster.load, IdentityError, f"[[member]]\nid = {'9' * 5_000}"),
        (Roster.load, IdentityError, f"[[member]]\nname = '{'x' * 50_000}'"),
        (load_credentials, CredentialsError, DEEP),
        (load_series, SessionError, DEEP),
        (read_document, PublishError, DEEP),
        (read_document, PublishError, '{"rows": [], "settings": {"tasks": {}}}'),
        (lambda path: BenchStore(path, {}), SessionError, DEEP + "\n"),
        (read_spec, ConfigError, f"cycles = '{'x' * 50_000}'"),
    ],
    ids=lambda value: value[:20] if isinstance(value, str) else None,
)
def test_a_malformed_file_gets_a_short_sentence(
    tmp_path: Path, read: Callable[[Path], object], error: type[Exception], text: str
) -> None:
    (file := sparse(tmp_path / "file", 0)).write_text(text, encoding="utf-8")
    with pytest.raises(error) as refusal:
        read(file)
    assert len(str(refusal.value)) < 500


def test_a_kept_profile_cannot_expand_into_a_huge_table(tmp_path: Path) -> None:
    profile = json.loads((REPOSITORY / "tests" / "baseline.json").read_text(encoding="utf-8"))
    profile["strategy_spans"] = [str(number) for number in range(10_000)]
    (file := tmp_path / "profile.json").write_text(json.dumps(profile), encoding="utf-8")
    with pytest.raises(SessionError, match="256 strategy spans"):
        load_series(file)


def test_a_sweep_is_counted_before_it_is_expanded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "core.commands.launch.sweep_run.SweepSpec.cells", lambda _: pytest.fail("the grid was expanded")
    )
    factors = "".join(f"{name} = {list(range(1, 1001))}\n" for name in ("nodes", "pattern_count", "window_steps"))
    (file := tmp_path / "sweep.toml").write_text(f"[factors]\n{factors}", encoding="utf-8")
    with pytest.raises(ConfigError, match="2,000,000,000 runs; at most 10,000"):
        read_spec(file)


def test_deep_and_incomplete_experiments_count_as_damaged(tmp_path: Path) -> None:
    (file := tmp_path / "experiments.jsonl").write_text(f'{DEEP}\n{{"label": 1}}\n', encoding="utf-8")
    assert experiment_log.read_experiments(file) == ([{"label": 1}], 1)
    assert read_stored_experiments(file) == ((), 2)


def test_bad_themes_are_named_and_the_others_are_used(tmp_path: Path) -> None:
    (tmp_path / "deep.toml").write_text(f"primary = {DEEP}", encoding="utf-8")
    (tmp_path / "good.toml").write_text("primary = '#4fc3b0'", encoding="utf-8")
    sparse(tmp_path / "huge.toml")
    themes, problems = own_themes(tmp_path)
    assert [theme.name for theme in themes] == ["good"]
    assert problems == [
        f"{tmp_path}/deep.toml is nested more than 64 levels deep",
        f"{tmp_path}/huge.toml is larger than 16 KiB, the limit for a theme",
    ]


def test_an_oversized_key_map_is_refused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    sparse(keys_file(), 1 << 20)
    with pytest.raises(ConfigError, match="the limit for a key map"):
        own_keys()


def test_a_monitor_uses_only_keys_that_the_roster_lists(tmp_path: Path) -> None:
    session = create_session(load_settings(), tmp_path / "session")
    for number in range(7):
        session.key_file(f"operator-{number}").unlink()
    Identity.load_or_create(session.key_file("operator-0"), OPERATOR_ID)
    place = LocalPlace(session, read_only=False)
    assert place.open()[0].id == OPERATOR_ID + 7
    place.close()
    session.key_file("operator-7").unlink()
    with pytest.raises(SessionError, match=r"holds no operator key .* --read-only"):
        place.open()
    assert not session.key_file("operator-7").exists()


def library(path: Path, **changed: Any) -> Path:
    """Write a library of three patterns. A value of type bytes is the member's raw content."""
    arrays = {"patterns": np.ones((3, 64), "f4"), "forward_return": np.zeros(3), "horizon": 1}
    with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, value in (arrays | {"instrument": [0] * 3, "end_row": [0] * 3} | changed).items():
            with archive.open(f"{name}.npy", "w") as member:
                member.write(value) if isinstance(value, bytes) else np.save(member, value)
    return path


def header(dtype: str, *shape: int) -> bytes:
    np.lib.format.write_array_header_1_0(head := io.BytesIO(), {"descr": dtype, "fortran_order": False, "shape": shape})
    return head.getvalue()


def test_a_compressed_library_is_read(tmp_path: Path) -> None:
    found = mined_library(library(tmp_path / "p.npz", symbols=["KO"], span_ns=[1, 2]), 64)
    assert (len(found), found.symbols, found.span_ns) == (3, ("KO",), (1, 2))


@pytest.mark.parametrize(
    ("changed", "message"),
    [
        ({"patterns": header("<f4", 10**10, 64)}, "unpacks to more than 512 MiB"),
        ({"symbols": header("<U0", 10**12)}, "more than 100,000 symbols"),
        ({"patterns": header("<f4", 3, 64)}, "not a pattern library"),
        ({"patterns": b"\x93NUMPY\x02\x00\xff\xff\xff\xff"}, "not a pattern library"),
        ({"patterns": np.full((3, 64), np.nan, "f4")}, "no usable patterns"),
        ({"forward_return": 1.0}, "forward_return has the wrong"),
        ({"forward_return": ["a", "b", "c"]}, "forward_return has the wrong"),
        ({"forward_return": np.zeros((3, 2))}, "forward_return has the wrong"),
        ({"horizon": np.inf}, "horizon has the wrong"),
        ({"symbols": "KO"}, "symbols has the wrong"),
        ({"span_ns": [0.0, 1e300]}, "span_ns has the wrong"),
    ],
)
def test_a_bad_pattern_file_is_refused(tmp_path: Path, changed: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        mined_library(library(tmp_path / "p.npz", **changed), 64)
