"""A Python child loads the probe only once it may be the bot."""

from __future__ import annotations

import shutil
import textwrap
from pathlib import Path

import pytest

from core.observe.program.messages import Hello
from core.observe.program.wire import Config
from tests.support.profiling.probed import MARKS_FILE, Probed, run_plain, started, write

pytestmark = pytest.mark.slow

NAMED = Config(cycles=("strategy:step",))
RECIPE = Config(cycles=("strategy:step",), chooses=True)
STRATEGY = "def step(): pass\nfor _ in range(3): step()"
MARKED = "from {} import cycle\nfor _ in range(3):\n    with cycle(): pass"


def parent_of(*arguments: str) -> str:
    return f"import subprocess, sys\nsubprocess.run([sys.executable, *{arguments!r}])"


def run_child(folder: Path, config: Config, *arguments: str) -> Probed:
    with started(folder, parent_of(*arguments), config) as probed:
        return probed.finish()


@pytest.mark.parametrize("config", [NAMED, RECIPE], ids=["named", "recipe"])
def test_a_helper_imports_next_to_nothing(tmp_path: Path, config: Config) -> None:
    with started(tmp_path, "input()\n" + parent_of("-c", "import sys; print(*sys.modules)"), config) as probed:
        probed.until(lambda: probed.programs)
        with (probed.listener.folder / "_tradetui_probe/children/deferred.py").open("a", encoding="utf-8") as file:
            file.write("CHILD_WAIT_S = 600\n")  # On a busy machine, even this helper lives long.
        probed.release()
        probed.finish()
    added = set(probed.stdout.split()) - set(run_plain(tmp_path, stdin="\n")[0].split())
    own = {f"_tradetui_probe{name}" for name in ("", ".children", ".entering", ".children.deferred", ".entering.start")}
    assert added - {"__future__", "atexit", "sitecustomize"} == own


@pytest.mark.parametrize("config", [NAMED, RECIPE], ids=["named", "recipe"])
@pytest.mark.parametrize(
    "arguments",
    [
        ("strategy.py",),
        ("-m", "strategy"),
        ("-c", "import strategy"),
        ("-c", "import os\nif os.fork(): os.wait()\nelse: import strategy"),
        ("-c", MARKED.format("tradetui.probe")),
        ("-c", MARKED.format("copied")),
    ],
    ids=["script", "module", "import", "fork", "marks", "copied marks"],
)
@pytest.mark.ci_cases(
    "script-named", "module-recipe", "import-named", "fork-recipe", "marks-named", "copied marks-recipe"
)
def test_a_child_that_is_the_bot_loses_no_cycle(tmp_path: Path, config: Config, arguments: tuple[str, ...]) -> None:
    write(tmp_path, strategy=STRATEGY)
    shutil.copy(MARKS_FILE, tmp_path / "copied.py")
    probed = run_child(tmp_path, config, *arguments)
    assert (len(probed.cycles), probed.stderr) == (3, "")


def test_a_child_that_lives_long_connects_and_still_flushes_its_files(tmp_path: Path) -> None:
    write(tmp_path, child="log = open('log', 'w')\nlog.write('fill')\ndef wait(): input()\nwait()")
    with started(tmp_path, parent_of("child.py"), RECIPE) as probed:
        probed.until(lambda: len(probed.of(Hello)) == 2)
        probed.release()
        probed.finish()
    assert ((tmp_path / "log").read_text(encoding="utf-8"), probed.stderr) == ("fill", "")


def test_the_probe_does_not_import_a_childs_file_for_a_standard_module(tmp_path: Path) -> None:
    write(tmp_path, strategy=STRATEGY, resource="print('imported')", child="import strategy")
    probed = run_child(tmp_path, NAMED, "child.py")
    assert (len(probed.cycles), probed.stdout, probed.stderr) == (3, "", "")


def test_a_child_runs_on_when_the_probes_files_are_gone(tmp_path: Path) -> None:
    source = """
        import shutil, sys
        shutil.rmtree(sys.modules["_tradetui_probe"].__path__[0])
        import strategy
        from tradetui.probe import cycle, span, switch
        with cycle():
            print(span("length")(len)("ab"), bool(switch("fast")))
    """
    write(tmp_path, strategy=STRATEGY)
    probed = run_child(tmp_path, NAMED, "-c", textwrap.dedent(source))
    assert (probed.stdout, probed.stderr) == ("2 False\n", "")


def test_a_fork_does_not_inherit_the_locks_of_another_thread_that_forks(tmp_path: Path) -> None:
    source = """
        import os, signal, sys, threading, warnings
        warnings.simplefilter("ignore")
        sys.setswitchinterval(1e-6)
        def fork(child):
            if not (pid := os.fork()):
                signal.alarm(60)
                os._exit(child() != 0)
            return os.waitpid(pid, 0)[1]
        statuses = set()
        threads = [threading.Thread(target=lambda: statuses.add(fork(lambda: fork(int)))) for _ in range(8)]
        for thread in threads: thread.start()
        for thread in threads: thread.join()
        print(statuses)
    """
    assert run_child(tmp_path, RECIPE, "-c", textwrap.dedent(source)).stdout == "{0}\n"
