"""The cache of dataclass methods saves their compilation, and never changes a class."""

from __future__ import annotations

import dataclasses

import pytest

from core.commands.launch.loading import dataclass_cache
from core.commands.launch.loading.dataclass_cache import cached_dataclasses
from kernels import cache


@pytest.fixture
def compiled(tmp_path, monkeypatch):
    """Use an empty cache, and return the list of texts that it compiles."""
    texts = []

    def recording_compile(text, *arguments, **options):
        texts.append(text)
        return compile(text, *arguments, **options)

    monkeypatch.setenv(cache.VARIABLE, str(tmp_path))
    monkeypatch.setattr(dataclass_cache, "compile", recording_compile, raising=False)
    return texts


def define(field="lots", default=1):
    with cached_dataclasses("test"):
        return dataclasses.make_dataclass("Order", [(field, int, default)], frozen=True, slots=True)


def test_a_second_start_compiles_nothing_and_gets_a_working_class(compiled):
    define()
    assert compiled
    compiled.clear()
    order = define()
    assert compiled == []
    assert repr(order()) == "Order(lots=1)"
    assert len({order(2), order(2), order(3)}) == 2
    with pytest.raises(dataclasses.FrozenInstanceError):
        order().lots = 2


def test_a_changed_class_does_not_get_its_former_methods(compiled):
    define()
    assert repr(define(default=7)()) == "Order(lots=7)"
    assert repr(define(field="ticks")()) == "Order(ticks=1)"


@pytest.mark.parametrize(
    "damage",
    [lambda data: b"", lambda data: data[:-9], lambda data: data[:-40] + bytes(40)],
    ids=["empty", "cut", "zeros"],
)
def test_a_damaged_file_is_written_again(compiled, tmp_path, damage):
    define()
    (file,) = tmp_path.iterdir()
    file.write_bytes(damage(file.read_bytes()))
    compiled.clear()
    assert define()().lots == 1
    assert compiled
    compiled.clear()
    define()
    assert compiled == []


def test_bytecode_of_another_python_is_not_used(compiled, monkeypatch):
    define()
    compiled.clear()
    monkeypatch.setattr(dataclass_cache, "MAGIC_NUMBER", b"next")
    define()
    assert compiled


def test_a_file_that_others_can_write_is_not_used(compiled, tmp_path):
    define()
    (file,) = tmp_path.iterdir()
    file.chmod(0o666)
    compiled.clear()
    define()
    assert compiled


def test_another_users_file_is_not_used(compiled, tmp_path, monkeypatch):
    define()
    compiled.clear()
    with monkeypatch.context() as patch:
        patch.setattr("os.getuid", lambda: tmp_path.stat().st_uid + 1)
        define()
    assert compiled


def test_an_unknown_python_is_left_alone(compiled, monkeypatch):
    monkeypatch.setattr(dataclass_cache, "NEWEST_KNOWN_PYTHON", (3, 0))
    assert define()().lots == 1
    assert compiled == []


def test_an_unwritable_cache_costs_only_time(monkeypatch, tmp_path):
    monkeypatch.setenv(cache.VARIABLE, str(tmp_path / "missing"))
    assert define()().lots == 1


@pytest.mark.parametrize(("limit", "is_kept"), [(100, True), (0, False)])
def test_unused_entries_are_kept_up_to_a_limit(compiled, monkeypatch, limit, is_kept):
    monkeypatch.setattr(dataclass_cache, "UNUSED_ENTRIES_MAX", limit)
    define("lots")
    define("ticks")
    compiled.clear()
    define("lots")
    assert (compiled == []) is is_kept


def test_classes_after_a_failed_block_do_not_use_the_cache(compiled):
    with pytest.raises(ImportError), cached_dataclasses("test"):
        raise ImportError
    dataclasses.make_dataclass("Later", ["lots"])
    assert compiled == []
