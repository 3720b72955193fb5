"""Settings as people write them, beyond the limits, and with secrets."""

import os
import stat

import pytest

from core.model.toggles import OPTIMISED, parse_toggles
from core.session.settings import ConfigError, Settings, load_settings, read_settings, write_settings
from core.session.settings.editing import write_changes
from core.session.store import create_session

WEBHOOK = "http://127.0.0.1:9/hook/letmein"
FEED = "http://me:letmein@127.0.0.1:9/feed?key=letmein"


@pytest.fixture
def load(tmp_path):
    def load(text: str) -> Settings:
        (tmp_path / "my.toml").write_text(text, encoding="utf-8")
        return load_settings(tmp_path / "my.toml")

    return load


@pytest.fixture
def open_umask():
    before = os.umask(0)
    yield
    os.umask(before)


@pytest.mark.parametrize(
    ("name", "written", "text"),
    [
        ("lot_sizes", "1", "1"),
        ("lot_sizes", "0.00001", "0.00001"),
        ("lot_sizes", "{BTCUSDT = 0.00001, BRK.B = 1}", "BTCUSDT=0.00001,BRK.B=1"),
        ("strategy", '["a:A", "b:B"]', "a:A,b:B"),
        ("strategy_parameters", "{fast = 20, slow = 60.5}", "fast=20,slow=60.5"),
        ("toggles", '"optimized"', "optimised"),
        ("toggles", '["b", "m=raft"]', "b,m=raft"),
        ("pace", "20", "20/s"),
        ("link", '["0-1:delay=4ms", "1-2:loss=1%"]', "0-1:delay=4ms;1-2:loss=1%"),
        ("headlines", "1234", "1234"),
        ("on_alert", '["notify", "two words"]', "notify 'two words'"),
    ],
)
def test_numbers_lists_and_tables_mean_the_same_as_text(load, name, written, text):
    assert getattr(load(f"{name} = {written}\n"), name) == text


def test_optimized_is_accepted_wherever_toggles_are_parsed():
    assert parse_toggles("optimized") == OPTIMISED


REFUSED = {
    "nested more than 64": f"nodes = {'[' * 5000}{']' * 5000}",
    "more than 100 digits": f"nodes = {'9' * 5000}",
    "longer than 131,072 characters": f'toggles = "{"x" * 1_000_000}"',
    "is unknown": f'toggles = "{"x" * 100_000}"',
    "larger than 1 MiB": "#" * (1 << 20),
    "more than 1,000 settings": "\n".join(f"n{k} = 1" for k in range(2_000)),
    "and 490 more": "\n".join(f"node{k} = 1" for k in range(500)),
    "_env_file: there is no such setting": '_env_file = "other.env"',
    "finite": "starting_cash = inf",
    "less than or equal": f"cycles = {10**30}",
    "the path cannot be resolved": 'data = "~no-such-user/prices.csv"',
    "NUL": 'headlines = "a\\u0000"',
    "only strings and numbers": "strategy = [[1]]",
}


@pytest.mark.slow
@pytest.mark.parametrize("words", REFUSED)
def test_bad_files_are_refused_in_a_short_message(load, words):
    with pytest.raises(ConfigError, match=words) as caught:
        load(REFUSED[words] + "\n")
    assert len(str(caught.value)) < 2_000


def test_a_pipe_that_never_ends_is_refused(tmp_path, monkeypatch):
    monkeypatch.setattr("net.bounded.PIPE_WAIT_S", 0.05)
    os.mkfifo(tmp_path / "pipe")
    keeping_open = os.open(tmp_path / "pipe", os.O_RDWR)
    try:
        with pytest.raises(ConfigError, match="did not end"):
            load_settings(tmp_path / "pipe")
    finally:
        os.close(keeping_open)


def test_huge_values_from_flags_and_the_environment_are_refused(monkeypatch):
    with pytest.raises(ConfigError, match="longer than"):
        load_settings(lot_sizes="1" * 200_000)
    monkeypatch.setenv("TRADETUI_NODES", "9" * 100_000)
    with pytest.raises(ConfigError, match=r"^nodes = .{0,400}$"):
        load_settings()


@pytest.mark.parametrize(
    "flags",
    [
        {"on_alert": WEBHOOK, "recording_mb_max": 0},
        {"on_alert": f"{WEBHOOK} x"},
        {"on_alert": WEBHOOK.replace("http", "htp")},
        {"on_alert": "curl -u me:letmein localhost > out"},
        {"headlines": FEED, "capital": 1_000},
        {"headlines": [FEED]},
        {"market_address": FEED},
    ],
)
def test_validation_errors_hold_no_secret(flags):
    with pytest.raises(ConfigError) as caught:
        load_settings(**flags)
    assert "letmein" not in str(caught.value)


def test_only_all_values_holds_secrets():
    settings = load_settings(headlines=FEED, on_alert=WEBHOOK, venue_address="ws://127.0.0.1:9/letmein0123456789")
    assert "letmein" not in f"{settings.model_dump()} {settings.model_dump_json()} {settings!r} {settings.captions()}"
    assert settings.model_dump()["headlines"] == "http://***@127.0.0.1:9/***?***"
    assert settings.all_values()["headlines"] == FEED


@pytest.mark.usefixtures("open_umask")
def test_session_settings_are_private_in_an_existing_folder(tmp_path):
    (tmp_path / "session").mkdir()
    session = create_session(load_settings(on_alert=WEBHOOK, headlines=FEED), tmp_path / "session")
    assert stat.S_IMODE(session.settings_file.stat().st_mode) == 0o600
    assert (session.settings().on_alert, session.settings().headlines) == (WEBHOOK, FEED)


@pytest.mark.usefixtures("open_umask")
@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize("change", [{"on_alert": WEBHOOK}, {"headlines": FEED}])
def test_a_file_that_is_given_a_secret_becomes_private(tmp_path, exists, change):
    path = tmp_path / "tradetui.toml"
    if exists:
        path.write_text("nodes = 5\n", encoding="utf-8")
    write_changes(path, change)
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    assert list(tmp_path.iterdir()) == [path]


def test_a_setting_is_added_before_the_first_table(tmp_path):
    path = tmp_path / "tradetui.toml"
    path.write_text("[lot_sizes]\nKO = 10\n", encoding="utf-8")
    write_changes(path, {"nodes": 5})
    assert (load_settings(path).nodes, load_settings(path).lot_sizes) == (5, "KO=10")


def test_any_file_name_survives_the_session_file(tmp_path):
    settings = load_settings(data=str(tmp_path / "📈\x7f.csv"))
    write_settings(settings, tmp_path / "session.toml")
    assert read_settings(tmp_path / "session.toml").data == settings.data
