"""What machines and people do to files, folders and locales ends in the right result or in one sentence."""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import socket
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from core.commands.launch.start import StartedSwarm, check_data, start_swarm
from core.model.records import Severity
from core.session.process.disk_trouble import explained
from core.session.process.module_command import module_command
from core.session.settings import ConfigError, load_settings, read_settings
from core.session.settings.editing import write_changes
from core.session.store import Session, SessionError, create_session, running_sessions
from tests.released.ports import free_port
from tests.support.waiting import TIMEOUT_S

TEXT = 'data = "données.csv"\nnodes = 5\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_config_file_is_read_as_an_editor_saved_it(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "tradetui.toml"
    path.write_text(TEXT, encoding=encoding)
    settings = load_settings(path)
    assert (Path(settings.data).name, settings.nodes) == ("données.csv", 5)
    write_changes(path, {"nodes": 7})
    settings = load_settings(path)
    assert (Path(settings.data).name, settings.nodes) == ("données.csv", 7)


@pytest.mark.parametrize(("encoding", "line"), [("latin-1", 2), ("utf-16", 1)])
def test_a_config_file_in_another_encoding_is_refused_with_its_line(tmp_path: Path, encoding: str, line: int) -> None:
    path = tmp_path / "tradetui.toml"
    path.write_text("nodes = 5\n" + TEXT, encoding=encoding)
    for attempt in (lambda: load_settings(path), lambda: write_changes(path, {"nodes": 7})):
        with pytest.raises(
            ConfigError, match=rf"tradetui\.toml, line {line}: this is not UTF-8; save the file as UTF-8"
        ):
            attempt()
    with pytest.raises(ConfigError, match="Is a directory; give the path of a file in it"):
        load_settings(tmp_path)


def test_settings_of_a_session_that_were_cut_short_are_refused(tmp_path: Path) -> None:
    """1000000.0 would count as 100."""
    path = tmp_path / "session.toml"
    path.write_text("nodes = 4\nstarting_cash = 100", encoding="utf-8")
    with pytest.raises(ConfigError, match=r"session\.toml is truncated; start a new session"):
        read_settings(path)


@pytest.mark.parametrize("place", ["file", "file/below"])
def test_a_place_that_cannot_hold_a_session_is_named_with_the_ways_to_another(
    tmp_path: Path, place: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "file").touch()
    for directory in (tmp_path / place, None):
        monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / place))
        with pytest.raises(SessionError, match=r"no session can be made in .*; choose .* --session .* TRADETUI_HOME"):
            create_session(load_settings(), directory)


def test_a_disk_that_fills_up_is_left_without_half_a_session(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    def full(settings: object, path: Path) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr("core.session.settings.write_settings", full)
    with pytest.raises(SessionError, match="No space left on device; choose a writable folder"):
        create_session(load_settings(), tmp_path / "one")
    assert list(tmp_path.iterdir()) == []


def test_no_swarm_goes_on_whose_start_the_full_disk_ended(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    session = create_session(load_settings(), tmp_path / "one")
    started: list[subprocess.Popen[bytes]] = []

    def full(session: Session, state: object) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def popen(command: list[str], **_: object) -> subprocess.Popen[bytes]:
        started.append(process := subprocess.Popen(["sleep", "600"]))
        return process

    monkeypatch.setattr(Session, "write_swarm", full)
    monkeypatch.setattr("core.commands.launch.start.subprocess", SimpleNamespace(Popen=popen, PIPE=-1, DEVNULL=-3))
    with pytest.raises(OSError, match="No space left"):
        start_swarm(load_settings(), owned=False, session=session)
    assert started[0].wait(TIMEOUT_S) == -signal.SIGTERM


@pytest.mark.slow
@pytest.mark.parametrize("kind", [socket.SOCK_DGRAM, socket.SOCK_STREAM])
def test_a_port_that_another_program_has_is_named_before_anything_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, kind: socket.SocketKind
) -> None:
    monkeypatch.setattr("core.commands.launch.start.LET_GO_S", 0.0)
    with socket.socket(socket.AF_INET, kind) as held:
        # The nodes' other HTTP ports must be free, which the neighbours of an ephemeral port need not be.
        held.bind(("127.0.0.1", free_port(4) + 2 if kind is socket.SOCK_STREAM else 0))
        port = held.getsockname()[1]
        if kind is socket.SOCK_STREAM:
            held.listen()
            settings, said = load_settings(http_port=port - 2), f"uses port {port}; choose another http_port"
        else:
            monkeypatch.setattr("core.session.store.creation.free_udp_ports", lambda count: [port, *range(1, count)])
            settings, said = (
                load_settings(),
                f"uses UDP port {port}, which node-0 needs; stop that program, or start a new session",
            )
        with pytest.raises(SessionError, match=said):
            start_swarm(settings, owned=True, session=create_session(settings, tmp_path / "one"))
    assert not (tmp_path / "one" / "log").exists()


def test_a_swarm_that_has_just_been_started_can_be_stopped(tmp_path: Path) -> None:
    """Ctrl-C comes before its supervisor has said that it runs."""
    session = Session(tmp_path)
    with subprocess.Popen(["sleep", "60"]) as supervisor:
        asyncio.run(StartedSwarm(session, supervisor).stop())
        assert supervisor.returncode == -signal.SIGTERM


def test_control_c_before_anything_has_started_ends_the_command(monkeypatch: pytest.MonkeyPatch) -> None:
    """DuckDB makes a RuntimeError of it, or loses it."""
    handlers: list[object] = []

    def load(*source: object) -> None:
        handlers.append(signal.getsignal(signal.SIGINT))
        raise ValueError("none")

    monkeypatch.setattr("core.market.load.load_market", load)
    monkeypatch.setattr("core.session.process.interrupts._last_words", "")  # The entry point's tests set them.
    before = signal.getsignal(signal.SIGINT)
    try:
        for mine in (signal.default_int_handler, signal.SIG_IGN):
            signal.signal(signal.SIGINT, mine)
            with pytest.raises(ConfigError, match="none"):
                check_data(load_settings())
            assert signal.getsignal(signal.SIGINT) is mine
    finally:
        signal.signal(signal.SIGINT, before)
    assert handlers == [signal.SIG_DFL, signal.SIG_IGN]


def test_files_that_the_machine_s_end_cut_short_are_no_tracebacks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    session = create_session(load_settings())
    session.swarm_file.write_text('{"supervisor_pid": 1', encoding="utf-8")
    assert session.read_swarm() is None
    assert running_sessions() == []
    session.faults_file.write_text("", encoding="utf-8")
    with pytest.raises(SessionError, match=r"faults\.json is damaged; remove the file"):
        session.read_faults()
    session.roster_file.write_text("[[member]", encoding="utf-8")
    with pytest.raises(SessionError, match=r"roster\.toml.*; start a new session"):
        session.roster()


def test_an_event_that_cannot_be_kept_ends_nobody(tmp_path: Path) -> None:
    Session(tmp_path / "gone").add_event(Severity.INFO, "supervisor", "the disk is full")


def test_what_the_system_refuses_is_told_with_a_way_out() -> None:
    assert explained(FileNotFoundError(errno.ENOENT, "No such file or directory", "x.toml")) == (
        "x.toml: No such file or directory; check that the path exists"
    )
    assert explained(OSError(errno.ENOSPC, "No space left on device")).startswith(
        "No space left on device; free some disk space"
    )
    assert explained(OSError(errno.EIO, "Input/output error", "x")) == "x: Input/output error"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("variables", "shown"),
    [
        ({"LC_ALL": "C"}, "é…│"),
        ({"LANG": "de_DE.ISO-8859-1"}, "é…│"),
        ({"PYTHONIOENCODING": "ascii"}, "???"),
        ({"PYTHONIOENCODING": "latin-1"}, "é??"),
    ],
)
def test_every_locale_shows_what_it_can(variables: dict[str, str], shown: str) -> None:
    say = "import sys; from core.session.process.consoles import show_every_character as show; show()"
    say += f"; print({'é…│'!a}); print({'é…│'!a}, file=sys.stderr)"
    environment = {k: v for k, v in os.environ.items() if not k.startswith(("LC_", "LANG", "PYTHON"))}
    environment |= {"PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"} | variables
    command = [sys.executable, "-c", say]
    ended = subprocess.run(command, env=environment, capture_output=True, check=True)
    encoding = "latin-1" if "latin-1" in variables.values() else "utf-8"
    assert [text.decode(encoding).strip() for text in (ended.stdout, ended.stderr)] == [shown, shown]


@pytest.mark.slow
def test_the_command_tells_of_a_refused_file_in_one_line(tmp_path: Path) -> None:
    (tmp_path / "session.toml").write_text("nodes = 4\n", encoding="utf-8")
    (tmp_path / "machine.json").mkdir()
    command = module_command("tui.cli.commands", "keys", "roster", str(tmp_path))
    ended = subprocess.run(command, capture_output=True, text=True, encoding="utf-8")
    assert ended.returncode == 2
    assert "Traceback" not in ended.stderr
    assert ended.stderr.startswith("tradetui: ")
