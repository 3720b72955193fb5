"""tradetui shares an environment with other owners of the names `core`, `net`, `tui` and `kernels`."""

from __future__ import annotations

import io
import sys
import tarfile
import zipfile
from pathlib import Path
from subprocess import check_output
from textwrap import indent

import pytest

from tests.support.installing import (
    build_wheel,
    empty_environment,
    environment_on_our_dependencies,
    outside,
    packages_of,
    run,
    uv,
)
from tests.support.market.backtests import CROSS, write_walk
from tests.support.paths import REPOSITORY

pytestmark = pytest.mark.slow

LAST_WITH_TOP_LEVEL_PACKAGES = "3c4e57e"
USES_MARKET = """
import numpy as np
from tradetui import Market, Strategy, Weights

class Halves(Strategy):
    def all_signals(self, market):
        return Weights(np.full(market.closes.shape, 0.5))

for _ in range(2):
    market = Market(np.arange(1.0, 61.0).reshape(2, 30))
    assert market.indicators.rsi.tolist() == [100.0, 100.0]
    assert market.inputs.moves.all()
    assert isinstance(Halves().signals(market), Weights)
"""


@pytest.fixture(scope="module")
def wheel(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_wheel(tmp_path_factory.mktemp("dist"))


@pytest.fixture
def python(wheel: Path, tmp_path: Path) -> Path:
    python = environment_on_our_dependencies(tmp_path / "environment")
    uv("pip", "install", "--python", python, "--no-deps", "--offline", wheel)
    return python


def _foreign_package(folder: Path) -> None:
    folder.mkdir()
    (folder / "__init__.py").write_text("OWNER = 'somebody else'\n", encoding="utf-8")


def test_the_wheel_installs_only_under_its_own_name(wheel: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        top_level = {name.partition("/")[0] for name in archive.namelist() if ".dist-info" not in name}
    assert top_level == {"tradetui", "_tradetui", "zz_tradetui.pth"}


def test_our_packages_can_be_imported_where_their_names_are_free(python: Path, tmp_path: Path) -> None:
    program = "import kernels, net, tui; from core.strategy.agents import momentum_signal as f; print(callable(f))"
    assert run([python, "-c", program], **outside(tmp_path)) == "True\n"


def test_the_public_classes_keep_the_path_that_pickles_name(python: Path, tmp_path: Path) -> None:
    program = "import tradetui as t; print({getattr(t, name).__module__ for name in t.__all__ if name[0].isupper()})"
    assert run([python, "-c", program], **outside(tmp_path)) == "{'tradetui._api'}\n"


def test_a_strategy_file_can_backtest_itself_beside_a_projects_own_core(python: Path, tmp_path: Path) -> None:
    _foreign_package(tmp_path / "core")
    write_walk(tmp_path / "a.csv")
    script = (
        f"{CROSS}\nfrom tradetui import backtest\nif __name__ == '__main__':\n{indent(USES_MARKET, '    ')}\n"
        "    print(backtest(__file__, 'a.csv').orders == backtest(Cross, 'a.csv').orders > 0)\n"
    )
    (tmp_path / "cross.py").write_text(script, encoding="utf-8")
    assert run([python, "cross.py"], **outside(tmp_path)).endswith("True\n")


def test_the_probe_is_installed_once_and_imports_without_numpy(python: Path, tmp_path: Path) -> None:
    program = (
        "import sys; from tradetui.probe import span; print('numpy' in sys.modules); "
        "from core.timing.probe import probe; from core.observe.program.wire import AGENT_FOLDER, TRIAL_FILE; "
        "print(probe.__name__, (AGENT_FOLDER / 'probe.py').is_file(), TRIAL_FILE.is_file())"
    )
    assert run([python, "-c", program], **outside(tmp_path)) == "False\ntradetui.probe True True\n"


def test_another_kernels_keeps_its_name_and_our_programs_still_run(python: Path, tmp_path: Path) -> None:
    _foreign_package(packages_of(python) / "kernels")
    program = f"import kernels\n{USES_MARKET}\nimport kernels as again\nprint(again is kernels, again.OWNER)"
    assert run([python, "-c", program], **outside(tmp_path)) == "True somebody else\n"
    # This imports `core` and our `kernels` without the launcher, as a Dask worker does.
    assert run([python, "-m", "tui.cli.commands", "--version"], **outside(tmp_path)).startswith("tradetui ")


def test_the_tradetui_package_works_beside_a_projects_own_core(python: Path, tmp_path: Path) -> None:
    _foreign_package(tmp_path / "core")
    program = f"{USES_MARKET}\nimport core\n{USES_MARKET}\nimport core as again\nprint(again is core, again.OWNER)"
    assert run([python, "-c", program], **outside(tmp_path)) == "True somebody else\n"


def test_the_script_and_the_units_of_earlier_releases_run_beside_other_packages(python: Path, tmp_path: Path) -> None:
    for name in ("core", "tui"):
        _foreign_package(packages_of(python) / name)
    unit = [python, "-P", packages_of(python) / "_tradetui/__init__.py", "-m", "tui.entry"]
    for command in ([python.with_name("tradetui")], unit):
        assert run([*command, "--version"], **outside(tmp_path)).startswith("tradetui ")


def test_an_editable_installation_runs_the_checkout_beside_another_kernels(tmp_path: Path) -> None:
    python = environment_on_our_dependencies(tmp_path / "environment")
    uv("pip", "install", "--python", python, "--no-deps", "--offline", "--no-build-isolation", "--editable", REPOSITORY)
    _foreign_package(packages_of(python) / "kernels")
    assert run([python.with_name("tradetui"), "--version"], **outside(tmp_path)).startswith("tradetui ")
    program = f"import kernels\n{USES_MARKET}\nimport tui\nprint(tui.__path__[0])"
    assert Path(run([python, "-c", program], **outside(tmp_path)).strip()).samefile(REPOSITORY / "tui")


def test_a_type_checker_sees_the_tradetui_package(python: Path, tmp_path: Path) -> None:
    program = (
        "from tradetui import Market, Past, backtest\n"
        "from tradetui import Makret  # type: ignore[attr-defined]\n"
        "reveal_type(Market([[1.0]]).step + backtest('a.py').orders)"
    )
    mypy = [sys.executable, "-m", "mypy", "--strict", "--python-executable", python, "-c", program]
    assert 'int"' in run(mypy, **outside(tmp_path))


@pytest.mark.prove
@pytest.mark.swarm
@pytest.mark.parametrize("order", ["wheel, kernels", "kernels, git"])
def test_tradetui_and_hugging_faces_kernels_both_work(order: str, wheel: Path, tmp_path: Path) -> None:
    python = empty_environment(tmp_path / "environment")
    commit = run(["git", "rev-parse", "HEAD"], cwd=REPOSITORY).strip()
    sources = {"wheel": wheel, "git": f"git+{REPOSITORY.as_uri()}@{commit}", "kernels": "kernels"}
    for name in order.split(", "):
        uv("pip", "install", "--python", python, sources[name])
    run([python, "-c", f"from kernels import get_kernel\n{USES_MARKET}"], **outside(tmp_path))
    assert "20 cycles in" in run([python.with_name("tradetui"), "run", "--cycles", "20"], **outside(tmp_path))


@pytest.mark.prove
def test_pip_upgrades_an_installation_with_top_level_packages(wheel: Path, tmp_path: Path) -> None:
    with tarfile.open(
        fileobj=io.BytesIO(check_output(["git", "archive", LAST_WITH_TOP_LEVEL_PACKAGES], cwd=REPOSITORY))
    ) as old:
        old.extractall(tmp_path / "old", filter="data")
    python = environment_on_our_dependencies(tmp_path / "environment", "--seed")
    install = [python, "-m", "pip", "install", "--no-deps"]
    run([*install, "--no-build-isolation", tmp_path / "old"], **outside(tmp_path))
    assert (packages_of(python) / "kernels/__init__.py").exists()
    run([*install, wheel], **outside(tmp_path))
    assert [name for name in ("core", "kernels", "net", "tui") if (packages_of(python) / name).exists()] == []
    assert run([python.with_name("tradetui"), "--version"], **outside(tmp_path)).startswith("tradetui ")
    run([python, "-c", USES_MARKET], **outside(tmp_path))
