"""A session's copy works without the original project, and holds neither secrets nor unrelated files."""

from __future__ import annotations

import contextlib
import inspect
import json
import multiprocessing
import os
import shutil
import sqlite3
import sys
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from importlib.machinery import PathFinder
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from core.session.home import home_directory
from core.session.hosts.invitation import invitation_to
from core.session.hosts.strategy_files import read_deployed
from core.session.project import importing, named, recorder
from core.session.project.imports import is_self_contained
from core.session.project.manifest import MANIFEST
from core.session.project.origin import enter_origin, read_origin
from core.session.project.project import Project, changed_files, find_project, remember
from core.session.project.recorder import FileRecorder, Usage
from core.session.project.watch import FileWatch
from core.session.settings import load_settings
from core.session.store import SessionError, create_session
from core.session.strategy_source import strategy_source
from core.session.trust import session_actions
from core.strategy.load import StrategyError, load_strategy

STRATEGY = """\
import importlib, os, pickle, sqlite3, sys
from pathlib import Path
from paths import HERE
from tradetui import Strategy
{early}
class Mine(Strategy):
    def value(self):
        {late}
        return int(X)
"""
SURROUNDINGS = {
    "app/paths.py": "from pathlib import Path\nHERE = Path(__file__).resolve().parent",
    "app/unrelated.txt": "",
    "unrelated.py": "",
    "env/pyvenv.cfg": "",
    "env/lib/native.py": "from subprocess import check_output\ndef run(tool, file): return check_output([tool, file])",
}
SEVEN = "X = 7"
ABOVE = "sys.path.append(str(HERE.parent)); "
LAYOUTS = {
    "relative import": ("from .values import X", "", {"app/__init__.py": "", "app/values.py": SEVEN}),
    "two levels": ("from ..values import X", "", {"values.py": SEVEN}),
    "absolute import": ("from app.values import X", "", {"app/values.py": SEVEN}),
    "code above": (ABOVE + "from common.values import X", "", {"common/values.py": SEVEN}),
    "rare import above": (ABOVE, "from values import X", {"values.py": SEVEN}),
    "pickle": ("X = pickle.loads((HERE / 'm').read_bytes())", "", {"app/m": "cvalues\nX\n.", "app/values.py": SEVEN}),
    "through the parent": ("X = (HERE.parent / 'app' / 'w').read_text()", "", {"app/w": "7"}),
    "exists": ("X = 7 * (HERE / 'flag').exists()", "", {"app/flag": ""}),
    "glob": ("found = list(HERE.glob('*.w'))", "X = found[0].read_text()", {"app/a.w": "7"}),
    "listing": ("X = min(p for p in HERE.iterdir() if p.is_file()).read_text()", "", {"app/a": "7"}),
    "native": ("import native; X = native.run('cat', file=f'{HERE}/w')", "", {"app/w": "7"}),
    "native output": ("import native; native.run('mktemp', HERE / 'out/XXXX')", SEVEN, {"app/out/unrelated": ""}),
    "chdir": ("os.chdir(HERE.parent); X = Path('data/w').read_text()", "", {"data/w": "7"}),
    "output": ("X = (HERE / 'out/log').write_text('7 bytes')", "", {"app/out/unrelated.log": ""}),
}
IN_PLACE = {
    "data/w": ("Path('data/w').read_text()", "X = Path('data/w').read_text()[-1]", {"data/w": SEVEN}),
    "w": ("X = (Path.cwd() / 'w').read_text()[-1]", "", {"w": SEVEN}),
    "common/values.py": ("sys.path.append('common'); from values import X", "", {"common/values.py": SEVEN}),
    "src/lib": (
        "import lib",
        "X = Path(lib.__file__).with_name('w').read_text()[-1]",
        {"src/lib/__init__.py": "", "src/lib/w": SEVEN},
    ),
}


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    folder = tmp_path / "user"
    folder.mkdir()
    monkeypatch.setenv("HOME", str(folder))
    monkeypatch.chdir(folder)
    monkeypatch.setattr(sys, "path", [*sys.path, str(folder / "src"), str(folder / "env/lib")])
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    return folder


def write(home: Path, early: str, late: str, files: dict[str, str]) -> Path:
    for name, text in (SURROUNDINGS | files | {"app/mine.py": STRATEGY.format(early=early, late=late)}).items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(text, encoding="utf-8")
    return home / "app/mine.py"


@contextlib.contextmanager
def own_process() -> Iterator[None]:
    """Undo what loading a strategy does to this process."""
    with pytest.MonkeyPatch.context() as patch, contextlib.chdir("."):
        patch.setattr(sys, "path", sys.path[:])
        patch.setattr(importing, "_appended", [])
        try:
            yield
        finally:
            for name in list(sys.modules):
                if name.partition(".")[0] in ("app", "common", "lib", "native", "paths", "user", "values"):
                    del sys.modules[name]


def load(file: Path) -> Any:
    return load_strategy(strategy_source(str(file)))()


def value(file: Path) -> int:
    with own_process():
        return int(load(file).value())


def record(file: Path) -> Usage:
    with FileRecorder() as recording:
        load(file)
        return recording.usage()


def usage_of(file: Path) -> Usage:
    """Record in a child, as the trial does, because the recorder's audit hook would stay for all later tests."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as child:
        return child.submit(record, file).result()


def tried(file: Path) -> Project:
    project = find_project([file], usage_of(file))
    folder = file.parents[2] / "trial"
    return project.confirmed(usage_of(project.copy_to(folder)[file]), folder)


@pytest.mark.slow
@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_copy_works_after_the_project_has_changed(home: Path, layout: str) -> None:
    early, late, files = LAYOUTS[layout]
    file = write(home, early, late, files)
    assert value(file) == 7
    folder = home.parent / "copy"
    copy = tried(file).copy_to(folder)[file]
    for name in (*files, "app/paths.py"):
        (home / name).write_text("not valid any more", encoding="utf-8")
    assert value(copy) == 7
    assert not {"unrelated", "native", "__pycache__"} & {path.stem for path in folder.rglob("*")}


@pytest.mark.parametrize("used", IN_PLACE)
def test_relative_paths_and_importable_packages_stay_in_place_at_any_size(
    home: Path, monkeypatch: pytest.MonkeyPatch, used: str
) -> None:
    monkeypatch.setattr(named, "BYTES_MAX", 1_000)
    early, late, files = IN_PLACE[used]
    file = write(home, early, late, {name: "\n" * 1_000 + text for name, text in files.items()})
    project = tried(file)
    assert project.summary() == f"copied with the strategy: paths.py; used in place: {home / used}"
    copy = project.copy_to(home.parent / "copy")[file]
    write(home, early, late, dict.fromkeys(files, "X = 8"))
    assert value(copy) == 8


@pytest.mark.parametrize("has_hook", [False, True])
def test_a_strategy_inside_an_editable_package_does_not_copy_the_package(
    home: Path, monkeypatch: pytest.MonkeyPatch, has_hook: bool
) -> None:
    if has_hook:
        hook = SimpleNamespace(find_spec=lambda name, *_: PathFinder.find_spec(name, [str(home)]))
        monkeypatch.setattr(sys, "meta_path", [*sys.meta_path, hook])
    else:
        sys.path.append(str(home))
    file = write(home, "from app.values import X", "", {"app/__init__.py": "", "app/values.py": SEVEN})
    assert tried(file).summary().startswith(f"copied with the strategy: paths.py; used in place: {home / 'app'}")


def test_a_library_in_a_target_folder_is_neither_copied_nor_listed(home: Path) -> None:
    files = {"src/lib/__init__.py": "", "src/lib/w": "7", "src/lib-1.dist-info/RECORD": "lib/w,,\n"}
    file = write(home, "import lib; X = Path(lib.__file__).with_name('w').read_text()", "", files)
    assert tried(file).summary() == "copied with the strategy: paths.py"


def test_a_relative_import_copies_the_packages_that_it_passes(home: Path) -> None:
    file = write(home, "from ..values import X", "", {"values.py": SEVEN, "app/__init__.py": "Y = 8"})
    assert home / "app/__init__.py" in tried(file).files


def test_an_unused_package_keeps_the_layout_that_release_0_5_reads(home: Path) -> None:
    file = write(home, SEVEN, "", {"app/__init__.py": ""})
    assert tried(file).copy_to(home.parent / "copy") == {file: home.parent / "copy/mine.py"}


@pytest.mark.slow
def test_a_node_returns_to_the_folder_in_which_the_session_was_created(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = write(home, *IN_PLACE["data/w"])
    remember(tried(file))
    session = create_session(load_settings(strategy=str(file)), home.parent / "session")
    assert read_origin(session.directory).in_place == (str(home / "data/w"),)
    monkeypatch.chdir(home.parent)
    monkeypatch.setattr(os, "environ", {**os.environ, "TRADETUI_HOME": "state"})
    assert not enter_origin(session.directory)
    assert value(session.directory / "strategy/mine.py") == 7
    assert home_directory() == home.parent / "state"
    home.rename(home.with_name("moved"))
    assert f"{home}: No such file" in enter_origin(session.directory)


def test_tracing_pauses_in_a_long_computation_until_a_file_is_opened(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(recorder, "CALLS_MAX", 1_000)
    code = "sum(n for n in range(1_000)), (HERE / 'a').exists(), (HERE / 'b').read_text(), (HERE / 'c').exists()"
    file = write(home, code, "", {"app/a": "", "app/b": "", "app/c": ""})
    assert {Path(path).name for path in usage_of(file).files} & set("abc") == {"b", "c"}


def test_a_database_behind_a_symbolic_link_is_copied(home: Path) -> None:
    early = "db = sqlite3.connect((HERE / 'data').resolve() / 'db'); [[X]] = db.execute('select * from t'); db.close()"
    file = write(home, early, "", {"disk/unrelated": ""})
    (home / "app/data").symlink_to(home / "disk")
    with contextlib.closing(sqlite3.connect(home / "disk/db")) as database:
        database.execute("create table t as select 7")
    project = tried(file)
    copy = project.copy_to(home.parent / "copy")[file]
    shutil.rmtree(home / "disk")
    assert value(copy) == 7
    assert project.summary() == "copied with the strategy: data/db, paths.py"


def test_only_a_file_in_place_may_exceed_the_limits(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(named, "BYTES_MAX", 1_000)
    file = write(home, "(Path.home() / 'large').read_text()", "", {"large": "7" * 1_000})
    project = tried(file)
    assert project.usage.in_place == (str(home / "large"),)
    assert project.copy_to(home.parent / "copy") == {file: home.parent / "copy/mine.py"}
    shutil.rmtree(home.parent / "trial")
    with pytest.raises(OSError, match=r"with \.\./large, the files that it uses exceed"):
        tried(write(home, "(HERE.parent / 'large').read_text()", "", {}))


def test_an_unfinished_trial_keeps_only_the_files_near_the_code(home: Path) -> None:
    file = write(home, "(Path.home() / 'far').read_text(), (HERE / 'w').read_text()", "", {"far": "", "app/w": ""})
    assert find_project([file], usage_of(file)).settled().summary() == "copied with the strategy: paths.py, w"


def test_a_copy_of_release_0_7_still_reads_the_file_that_it_links_to(home: Path) -> None:
    file = write(home, "X = len((HERE / '.env').read_text())", "", {"app/.env": "A=1"})
    folder = home.parent / "copy"
    copy = tried(file).copy_to(folder)[file]
    manifest = json.loads((folder / MANIFEST).read_text()) | {"files": ["mine.py", "paths.py"], "secrets": [".env"]}
    (folder / MANIFEST).write_text(json.dumps(manifest))
    (folder / ".env").unlink()
    (folder / ".env").symlink_to(home / "app/.env")
    (home / "app/.env").write_text("A=12345")
    assert value(copy) == 7


def test_the_summary_names_every_copied_file_and_sets_the_unused_ones_apart(home: Path) -> None:
    files = {f"app/data/{name}": "7" for name in "abcdefgh"}
    file = write(home, "__file__; DATA = HERE / 'data'; [(DATA / name).read_text() for name in 'abcdef']", "", files)
    assert tried(file).summary() == (
        "copied with the strategy: data/a, data/b, data/c, data/d, data/e, data/f, paths.py; "
        "copied because the code names them, but not used in the trial: data/g, data/h"
    )


def test_naming_an_environment_or_a_folder_of_the_home_copies_nothing(home: Path) -> None:
    code = "__file__, 'app', 'venv', f'{name}.txt'"
    write(home, "", "", {"a.py": code, "notes.txt": "", "b/b.py": code, "b/venv/pyvenv.cfg": ""})
    files = {home / "a.py", home / "b/b.py"}
    assert find_project(files).files == files


def test_two_strategies_keep_their_own_data_of_the_same_name(home: Path) -> None:
    write(home, "", "", {"a/a.py": "__file__, 'w'", "a/w": "1", "b/b.py": "__file__, 'w'", "b/w": "2"})
    copies = find_project([home / "a/a.py", home / "b/b.py"]).copy_to(home.parent / "copy")
    assert [copy.with_name("w").read_text() for copy in copies.values()] == ["1", "2"]


@pytest.mark.slow
def test_invitation_consent_and_digest_cover_code_above_the_strategy(home: Path) -> None:
    file = write(home, *LAYOUTS["code above"])
    remember(tried(file))
    session = create_session(load_settings(strategy=str(file)), home.parent / "session")
    folder = session.directory / "strategy"
    invitation = invitation_to(session, session.roster_chain())
    for name, data in (invitation.files | read_deployed(home, invitation.strategy)).items():
        (home.parent / "host" / name).parent.mkdir(parents=True, exist_ok=True)
        (home.parent / "host" / name).write_bytes(data)
    remote = home.parent / "host/strategy/app/mine.py"
    assert value(remote) == 7
    digest = strategy_source(str(remote)).digest()
    assert session.strategies()[0].digest() == digest
    actions = session_actions(session, session.settings(), session.roster())
    assert not changed_files([file], folder)

    (folder / "common/values.py").write_text("X = 8", encoding="utf-8")
    assert session.strategies()[0].digest() != digest
    assert session_actions(session, session.settings(), session.roster()) != actions
    assert changed_files([file], folder) == [home / "common/values.py"]

    (folder / MANIFEST).write_text((folder / MANIFEST).read_text().replace("app/", "../"))
    with pytest.raises(SessionError, match="damaged"):
        session.strategies()


@pytest.mark.parametrize("layout", ["pickle", "code above", "relative import"])
def test_a_notebook_sees_an_edited_module(home: Path, layout: str) -> None:
    file = write(home, *LAYOUTS[layout])
    with own_process():
        assert load(file).value() == 7
        next(home.rglob("values.py")).write_text("X = 8", encoding="utf-8")
        assert load(file).value() == 8


def test_a_backtest_warns_of_a_file_that_the_trial_would_not_see(home: Path) -> None:
    file = write(home, "(HERE / 'a').read_text()", "X = (HERE / 'b').read_text()", {"app/a": "", "app/b": "7"})
    with own_process(), FileWatch([file]) as watch:
        strategy = load(file)
        watch.trial_ends()
        assert not watch.warnings()
        strategy.value()
        assert watch.warnings()[0].startswith("a session would not copy b, which")
    assert inspect.isbuiltin(open)


@pytest.mark.parametrize(("code", "expected"), [("import numpy", True), ("np.load(x)", False), ("import a", False)])
def test_which_strategies_need_no_recording(tmp_path: Path, code: str, expected: bool) -> None:
    (tmp_path / "mine.py").write_text(code, encoding="utf-8")
    assert is_self_contained([tmp_path / "mine.py"]) == expected


@pytest.mark.parametrize(
    ("code", "message"),
    [
        ("raise ModuleNotFoundError(name='sklearn')", "`pipx inject tradetui scikit-learn`"),
        ("from net import Net", "your net.py cannot be imported.*rename"),
        ("import core.features", "your core/ cannot be imported.*rename"),
        (r"pickle.loads(b'c__main__\nNet\n.')", "the class Net was pickled by the script"),
        ("open('w')", "w was not found in the working directory"),
    ],
)
def test_a_failure_names_its_cause(home: Path, code: str, message: str) -> None:
    with pytest.raises(StrategyError, match=message) as raised:
        value(write(home, code, "", {"app/net.py": "", "app/core/features.py": ""}))
    assert raised.value.__cause__ is not None
