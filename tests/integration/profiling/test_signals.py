"""Signals and input reach a program under `tradetui profile --json` as they would without it."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess

import pytest

from core.observe.program.monitors.source import ProgramSource
from core.session.store import Session
from tests.support.profiling.command import CYCLE, TRADETUI, result_in, without_growth, write_bot
from tests.support.waiting import block_until, until

pytestmark = pytest.mark.slow

ECHO_SIGNALS = """
for number in (signal.SIGINT, signal.SIGUSR1):
    signal.signal(number, lambda number, _: os.write(1, signal.Signals(number).name.encode() + b"\\n"))
print(input(), flush=True)
run_until("end")
print("finished")
"""


@pytest.fixture
def command(tmp_path):
    flags = ("--json", "result.json", "--session", "session")
    words = [TRADETUI, "profile", *CYCLE, *flags, "--", *write_bot(tmp_path, ECHO_SIGNALS)]
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(
        words,
        cwd=tmp_path,
        text=True,
        start_new_session=True,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # Tests may run as a background job.
        **pipes,
    ) as process:
        try:
            process.stdin.write("typed\n")
            process.stdin.flush()
            assert process.stdout.readline() == "typed\n"
            block_until((tmp_path / "started").exists, 120)
            yield process
        finally:
            (tmp_path / "end").touch()


async def wait_for_collected_cycles(session):
    source = ProgramSource(session, read_only=True)
    await source.connect()
    await until(lambda: source.cycles, 120)
    await source.close()


def test_each_signal_arrives_once_and_a_fatal_one_ends_the_command_too(command, tmp_path):
    for send in (os.killpg, os.kill):
        send(command.pid, signal.SIGINT)
        assert command.stdout.readline() == "SIGINT\n"
        os.kill(command.pid, signal.SIGUSR1)  # It is relayed after any second copy of SIGINT.
        assert command.stdout.readline() == "SIGUSR1\n"
    # The probe sends at intervals, and a fatal signal loses what it has not sent.
    asyncio.run(wait_for_collected_cycles(Session(tmp_path / "session")))
    command.terminate()
    output, errors = command.communicate()
    assert (output, without_growth(errors)) == ("", "")
    assert command.returncode == -signal.SIGTERM
    assert result_in(tmp_path)["spans"]["bot:Bot.step"]["count"] > 0


def test_the_program_finishes_unchanged_when_the_command_is_killed(command, tmp_path):
    command.kill()
    command.wait()
    (tmp_path / "end").touch()
    assert (command.stdout.read(), command.stderr.read()) == ("finished\n", "")
