"""`tradetui profile --json`: real programs, with the command in this process."""

from __future__ import annotations

import os
import sys

import pytest

from core.session.store import sessions_root
from tests.support.command_line import said
from tests.support.installing import uv
from tests.support.profiling.command import CYCLE, result_in, write_bot

pytestmark = pytest.mark.slow

SPAN_FIELDS = {"count", "total_ms", "p50_ms", "p95_ms", "p99_ms", "inclusive_ms", "exclusive_ms", "background_ms"}
SPAN_FIELDS |= {"if_halved", "if_halved_is_bound", "fill_if_halved"}


@pytest.fixture
def profile(capfd, monkeypatch, tmp_path):
    """Return a function that runs the command in `tmp_path`, and returns its exit code, output and errors."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    return lambda *words: said(capfd, monkeypatch, "profile", "--json", "result.json", *words)


def test_a_stage_that_slows_down_while_memory_grows_is_named(profile, tmp_path):
    ending = """
kept = []
def fetch():
    kept.append(b"x" * 500_000)
    time.sleep(0.03 if len(kept) < 40 else 0.4)
run(50)
"""
    _, _, errors = profile(*CYCLE, "--", *write_bot(tmp_path, ending))
    found = result_in(tmp_path)["slowdowns"][0]
    assert (found["stage"], found["memory_grew"]) == ("bot:fetch", True)
    assert "bot:fetch slowed from" in errors


def test_a_wait_for_a_process_pool_is_a_wait_for_a_child_process(profile, tmp_path):
    ending = """
from concurrent.futures import ProcessPoolExecutor
def rest(seconds):
    time.sleep(seconds)
def fetch():
    pool.submit(rest, pauses.pop()).result()
if __name__ == "__main__":
    pauses = [0, 1.0] + [0] * 30
    with ProcessPoolExecutor(1) as pool:
        run(32)
"""
    profile(*CYCLE, "--", *write_bot(tmp_path, ending))
    (slow,) = (each for each in result_in(tmp_path)["slow_cycles"] if each["cycle"] == 31)
    assert (slow["cause"], slow["where"].rpartition(":")[0]) == ("child_process", "bot:fetch")


def test_a_brief_stall_is_in_the_result_but_not_in_a_redirected_stderr(profile, tmp_path, monkeypatch):
    monkeypatch.setattr("core.model.hangs.SERIOUS_MS", float("inf"))
    monkeypatch.setattr(
        "core.observe.program.collector.hang_text", lambda hang: (tmp_path / "seen").touch() or "a hang"
    )
    ending = "def step(n):\n    while n == 3 and not os.path.exists('seen'): time.sleep(0.05)\n"
    ending += "for n in range(5): step(n)"
    assert profile("--cycle", "bot:step", "--", *write_bot(tmp_path, ending)) == (0, "", "")
    assert {each["state"] for each in result_in(tmp_path)["hangs"]} == {"ended"}


def test_a_call_long_before_the_first_cycle_counts_as_background(profile, tmp_path):
    bot = write_bot(tmp_path, "fetch(); __import__('time').sleep(0.5); run(2)")
    assert profile(*CYCLE, "--span", "bot:fetch", "--", *bot)[0] == 0
    assert result_in(tmp_path)["spans"]["bot:fetch"]["background_ms"] > 0


def test_a_short_program_gets_exact_counts_and_keeps_its_output_and_exit_code(profile, tmp_path):
    bot = write_bot(tmp_path, "fetch(); run(5); print('out'); print('err', file=sys.stderr); sys.exit(3)")
    spans = ("--span", "bot:fetch", "--span", "bot:score", "--span", "bot:unused")
    assert profile(*CYCLE, *spans, "--", *bot) == (3, "out\n", "err\n")
    result = result_in(tmp_path)
    assert list(result) == [
        "cycles",
        "untimed_ms",
        "spans",
        "tries",
        "slow_cycles",
        "notes",
        "run",
        "sampled_lines",
        "slowdowns",
        "hangs",
    ]
    assert (result["cycles"], result["tries"]) == (5, [])
    counts = {name: span["count"] for name, span in result["spans"].items()}
    assert counts == {"bot:Bot.step": 5, "bot:fetch": 5, "bot:score": 10, "bot:unused": 0}
    assert all(span.keys() == SPAN_FIELDS for span in result["spans"].values())
    exclusive_ms = sum(span["exclusive_ms"] for span in result["spans"].values())
    assert exclusive_ms + result["untimed_ms"] == pytest.approx(result["spans"]["bot:Bot.step"]["total_ms"])
    assert result["spans"]["bot:fetch"]["background_ms"] > 0


@pytest.mark.parametrize("name", ["long" * 30, f"a{os.pathsep}b"], ids=["long", "separator"])
def test_a_session_whose_path_suits_neither_socket_nor_pythonpath_is_profiled(profile, tmp_path, name):
    assert profile(*CYCLE, "--session", name, "--", *write_bot(tmp_path, "run(2)")) == (0, "", "")
    assert result_in(tmp_path)["cycles"] == 2


def test_a_crash_keeps_its_traceback_and_the_cycles_before_it(profile, tmp_path):
    code, _, errors = profile(*CYCLE, "--", *write_bot(tmp_path, "run(2); raise ValueError('no prices')"))
    assert (code, result_in(tmp_path)["cycles"]) == (1, 2)
    assert errors.endswith("ValueError: no prices\n")


def test_a_name_that_is_never_found_is_an_error_with_near_matches(profile, tmp_path):
    code, _, errors = profile(*CYCLE, "--span", "bot:scores", "--", *write_bot(tmp_path, "run(2)"))
    assert (code, result_in(tmp_path)["cycles"]) == (2, 2)
    assert "--span bot:scores was not found" in errors
    assert "did you mean bot:score" in errors


def test_a_cycle_that_never_runs_is_reported_without_the_advice_to_name_one(profile, tmp_path):
    _, _, errors = profile("--cycle", "bot:unused", "--", *write_bot(tmp_path, "run(2)"))
    assert errors == "tradetui: the program completed no call of bot:unused\n"


def test_a_program_without_python_is_explained(profile, tmp_path):
    code, output, errors = profile("--", "echo", "hello")
    assert (code, output) == (2, "hello\n")
    assert "the probe has not entered the program" in errors
    empty = {"cycles": 0, "untimed_ms": 0.0, "spans": {}, "tries": [], "slow_cycles": [], "notes": []}
    assert result_in(tmp_path) == empty | {"run": [], "sampled_lines": [], "slowdowns": [], "hangs": []}


def test_the_cycles_of_a_script_that_restarts_its_bot_are_added_up(profile, tmp_path):
    python, _ = write_bot(tmp_path, "run(4)")
    script = f"{python} -c pass && {python} bot.py && {python} -m bot"
    assert profile(*CYCLE, "--span", "bot:fetch", "--", "sh", "-c", script) == (0, "", "")
    result = result_in(tmp_path)
    assert (result["cycles"], result["spans"]["bot:fetch"]["count"]) == (8, 8)


def test_several_functions_can_be_cycles(profile, tmp_path):
    assert profile(*CYCLE, "--cycle", "bot:unused", "--", *write_bot(tmp_path, "run(2); unused()")) == (0, "", "")
    counts = {name: span["count"] for name, span in result_in(tmp_path)["spans"].items()}
    assert counts.items() >= {"cycle": 3, "bot:Bot.step": 2, "bot:unused": 1}.items()


OUTSIDE = """
import asyncio, threading
def spin(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end: pass
def on_fill(): spin(0.03)
def retrain(): spin(0.3)
async def report(): spin(0.3)
async def step(): await asyncio.sleep(0.001)
async def main():
    for _ in range(10):
        await step()
        on_fill()
        await asyncio.sleep(0.03)
    await asyncio.gather(step(), report())
    await asyncio.to_thread(retrain)
asyncio.run(main())
"""


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux reports another thread's processor time")
def test_the_time_outside_cycles_is_named(profile, tmp_path):
    assert profile("--cycle", "bot:step", "--", *write_bot(tmp_path, OUTSIDE)) == (0, "", "")
    result = result_in(tmp_path)
    parts = {part["function"] or part["kind"]: part for part in result["run"]}
    assert parts.keys() >= {"start-up", "cycles", "idle"}
    assert parts["cycles"]["ms"] == pytest.approx(result["spans"]["bot:step"]["total_ms"])
    kinds = {name: parts[f"bot:{name}"]["kind"] for name in ("on_fill", "report", "retrain")}
    assert kinds == {"on_fill": "handler", "report": "handler", "retrain": "thread"}
    assert parts["bot:report"]["overlapping_ms"] > parts["bot:report"]["ms"]
    assert parts["bot:on_fill"]["overlapping_ms"] < parts["bot:on_fill"]["ms"]
    assert parts["bot:report"]["mostly_in"] == "bot:spin"


def test_a_slow_generator_is_named_with_the_line_that_consumes_it(profile, tmp_path):
    ending = "def features():\n    time.sleep(0.3)\n    yield\ndef step():\n    unused()\n    list(features())\nstep()"
    assert profile("--cycle", "bot:step", "--", *write_bot(tmp_path, ending)) == (0, "", "")
    first, source = result_in(tmp_path)["sampled_lines"][0], (tmp_path / "bot.py").read_text(encoding="utf-8")
    assert (first["stage"], first["call"]) == ("bot:step", "bot:features")
    assert source.splitlines()[first["line"] - 1] == "    list(features())"


@pytest.mark.parametrize("method", ["fork", "spawn", "forkserver", "subprocess"])
@pytest.mark.ci_cases("fork", "spawn", "subprocess")
def test_a_bot_in_a_child_process_is_measured(profile, tmp_path, method):
    ending = f"""
import multiprocessing, subprocess
def trade():
    run(5)
    print([name for name, value in os.environ.items() if "PROBE" in name or "/probe" in value])
if __name__ == "__main__" and sys.argv[1:]:
    trade()
elif __name__ == "__main__" and {method!r} == "subprocess":
    subprocess.run([sys.executable, "bot.py", "child"])
elif __name__ == "__main__":
    child = multiprocessing.get_context({method!r}).Process(target=trade)
    child.start()
    child.join()
"""
    assert profile(*CYCLE, "--", *write_bot(tmp_path, ending)) == (0, "[]\n", "")
    counts = {name: span["count"] for name, span in result_in(tmp_path)["spans"].items()}
    assert counts == {"bot:Bot.step": 5, "bot:fetch": 5, "bot:score": 10}


def test_marks_need_no_flag(profile, tmp_path):
    ending = "from tradetui.probe import cycle, span\nfor _ in range(3):\n    with cycle(), span('prices'): fetch()"
    assert profile("--", *write_bot(tmp_path, ending)) == (0, "", "")
    assert {name: span["count"] for name, span in result_in(tmp_path)["spans"].items()} == {"cycle": 3, "prices": 3}


def test_cycles_interrupts_an_endless_program_inside_its_wrapper(profile, tmp_path):
    ending = "signal.signal(signal.SIGTERM, signal.default_int_handler)\ntry: run_until('never')\n"
    python, _ = write_bot(tmp_path, ending + "except KeyboardInterrupt: print('cleaned up')")
    assert profile(*CYCLE, "--cycles", "6", "--", "sh", "-c", f"{python} bot.py; true") == (0, "cleaned up\n", "")
    assert result_in(tmp_path)["cycles"] == 6


def test_cycles_prints_no_traceback_for_its_own_interrupt(profile, tmp_path):
    assert profile(*CYCLE, "--cycles", "6", "--", *write_bot(tmp_path, "run_until('never')")) == (0, "", "")


def test_cycles_keeps_the_traceback_of_another_interrupt(profile, tmp_path):
    python, _ = write_bot(tmp_path, "run(2)\nraise KeyboardInterrupt")
    _, _, errors = profile(*CYCLE, "--cycles", "6", "--", "sh", "-c", f"{python} bot.py; true")
    assert errors.endswith("KeyboardInterrupt\n")


def test_a_try_is_reported_with_its_first_difference(profile, tmp_path):
    (tmp_path / "faster.py").write_text("def score(count):\n    return -1\n", encoding="utf-8")
    code, _, errors = profile(*CYCLE, "--try", "bot:score=faster:score", "--", *write_bot(tmp_path, "run(3)"))
    (tried,) = result_in(tmp_path)["tries"]
    assert list(tried) == ["old", "new", "calls", "ratio", "ratio_lo", "ratio_hi", "equal", "first_difference"]
    assert (code, tried["old"], tried["new"], tried["equal"]) == (0, "bot:score", "faster:score", False)
    assert "-1" in tried["first_difference"]
    assert "not a sandbox" in errors


def test_no_file_of_the_session_holds_a_secret_of_the_command_line(profile, tmp_path):
    secrets = ("-p", "hunter2", "hunter2.py", "--password=hunter2", "https://ann:hunter2@127.0.0.1/")
    assert profile(*CYCLE, "--", *write_bot(tmp_path, "run(2)"), *secrets)[0] == 0
    files = {path.name: path.read_bytes() for path in sessions_root().rglob("*") if path.is_file()}
    assert b"bot.py ***" in files["program.json"]
    assert [name for name, data in files.items() if b"hunter2" in data] == []


def test_the_session_serves_the_commands_for_recordings_and_no_others(profile, capfd, monkeypatch, tmp_path):
    for name in ("before", "after"):
        assert profile(*CYCLE, "--session", name, "--", *write_bot(tmp_path, "run(150)"))[0] == 0

    def run(*words):
        return said(capfd, monkeypatch, *words)

    assert "bot:fetch" in run("report", "before")[1]
    assert "bot:fetch" in run("compare", "before", "after")[1]
    assert run("replay", "before", "--csv", "spans.csv")[0] == 0
    assert "bot:fetch,150," in (tmp_path / "spans.csv").read_text(encoding="utf-8")
    assert "has ended" in run("stop", "before")[1]
    for command in ("kill", "status", "verify", "start"):
        code, _, errors = run(command, "before")
        assert code == 2
        assert "is a profiled program" in errors


def test_without_a_cycle_the_loops_body_is_chosen_and_named(profile, tmp_path):
    code, _, errors = profile("--cycles", "50", "--", *write_bot(tmp_path, "run(1_000_000)"))
    result = result_in(tmp_path)
    assert (code, result["cycles"], next(iter(result["spans"]))) == (0, 50, "bot:Bot.step")
    assert result["notes"][0].startswith("A cycle is one call of bot:Bot.step. It was chosen automatically")
    assert result["notes"][0] in errors


def test_the_probe_enters_through_uv_run_and_a_console_script(profile, tmp_path, monkeypatch):
    uv("--version")
    write_bot(tmp_path, "")
    script = tmp_path / "my-bot"
    script.write_text(f"#!{sys.executable}\nfrom bot import run\nrun(3)\n", encoding="utf-8")
    script.chmod(0o700)
    monkeypatch.setenv("PATH", f"{os.path.dirname(sys.executable)}{os.pathsep}{os.environ['PATH']}")
    wrapper = ("uv", "run", "--quiet", "--offline", "--no-project", "--python", sys.executable)
    assert profile(*CYCLE, "--", *wrapper, "./my-bot") == (0, "", "")
    assert result_in(tmp_path)["cycles"] == 3


def test_every_cycle_of_a_fast_loop_is_counted(profile, tmp_path):
    bot = write_bot(tmp_path, "for _ in range(500_000): score(20)")
    assert profile("--cycle", "bot:score", "--", *bot) == (0, "", "")
    result = result_in(tmp_path)
    assert result["cycles"] == 500_000
    assert 3_000 <= result["spans"]["bot:score"]["count"] < 500_000


@pytest.mark.skipif(not hasattr(os, "waitid"), reason="the probe cannot look for a child")
@pytest.mark.parametrize("flags", [(), CYCLE])
def test_a_program_that_detaches_is_told_to_stay_in_the_foreground(profile, tmp_path, flags):
    bot = write_bot(tmp_path, "if os.fork(): os._exit(0)\nos.setsid()")
    code, _, errors = profile(*flags, "--", *bot)
    assert code == 0
    assert "in the foreground" in errors
    assert "--pid" in errors
    assert "--cycle" not in errors
    assert "completed no call" not in errors


@pytest.mark.parametrize("ending", ["if os.fork(): os.wait()", "run(3); os.fork()"])
def test_a_program_that_forks_a_worker_is_not_taken_for_a_daemon(profile, tmp_path, ending):
    _, _, errors = profile(*CYCLE, "--", *write_bot(tmp_path, ending))
    assert "daemon" not in errors
