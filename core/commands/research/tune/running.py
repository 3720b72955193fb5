"""Tunes a swarm that the command has started, shows the progress, and writes the results."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import termios
import tty
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final

from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn

from core.commands.asking import can_ask
from core.commands.launch.start import StartedSwarm, why_it_stopped
from core.model.phase import RunState
from core.model.text.plain_text import age, plain
from core.observe.analysis.experiment_log import to_dict
from core.observe.analysis.experiment_run import STOPPED_BY_HAND
from core.observe.analysis.tuning.tuner import SLOW_WATCH_S, Tuner
from core.observe.client.client import SwarmClient
from core.observe.client.tuning import new_tuner, refusal, run_tuning, slow_steps
from core.observe.report.document import document_of
from core.observe.report.evidence import TooFewCyclesError, read_evidence
from core.observe.report.layout import Items, Section, to_html
from core.observe.report.report import make_report
from core.observe.report.results.conclusion import conclusion_text
from core.observe.report.tuning_words import activity, answer_sentences, answers_json, experiment_line
from core.session.process.output_file import write_json
from core.session.process.termination import cancelled_by_sigterm
from core.session.store import Session, SessionError, machine

START_TIMEOUT_S: Final = 180.0
POLL_S: Final = 0.25


async def tune_swarm(started: StartedSwarm, console: Console) -> Tuner:
    """Tune the swarm, and then stop it. Raises SessionError if the swarm fails before its first cycle."""
    client = SwarmClient(started.session, owns_swarm=True)
    try:
        with cancelled_by_sigterm():
            await client.connect()
            await _first_cycle(client, started)
        tuner = new_tuner(client.snapshot())
        with _ended_by_user(tuner):
            await _follow(client, tuner, console)
            if tuner.failure:  # The conclusion ends with the last setting that ran undisturbed.
                await asyncio.sleep(SLOW_WATCH_S)
        return tuner
    finally:
        await client.close()
        await started.stop()


async def _first_cycle(client: SwarmClient, started: StartedSwarm) -> None:
    try:
        async with asyncio.timeout(START_TIMEOUT_S):
            while not client.cycles or refusal(client.snapshot()):
                if reason := slow_steps(client.snapshot()):
                    raise SessionError(f"the swarm cannot be tuned: {reason}")
                if client.run_state is RunState.FAILED or started.supervisor.poll() is not None:
                    raise SessionError(f"the swarm stopped before it could be tuned: {why_it_stopped(started.session)}")
                await asyncio.sleep(POLL_S)
    except TimeoutError:
        reason = refusal(client.snapshot()) or "no cycle has run"
        raise SessionError(f"the swarm cannot be tuned after {START_TIMEOUT_S:g} s: {reason}") from None


@contextlib.contextmanager
def _ended_by_user(tuner: Tuner) -> Iterator[None]:
    """Let any key, Ctrl-C and SIGTERM end the tuning with what it has."""
    loop = asyncio.get_running_loop()

    def read_key() -> None:
        loop.remove_reader(sys.stdin)
        tuner.give_up(STOPPED_BY_HAND)
        os.read(sys.stdin.fileno(), 1)

    with contextlib.ExitStack() as stack:
        for number in (signal.SIGINT, signal.SIGTERM):
            loop.add_signal_handler(number, tuner.give_up, STOPPED_BY_HAND)
            stack.callback(loop.remove_signal_handler, number)
        if can_ask():
            stack.callback(termios.tcsetattr, sys.stdin, termios.TCSAFLUSH, termios.tcgetattr(sys.stdin))
            tty.setcbreak(sys.stdin)
            loop.add_reader(sys.stdin, read_key)
            stack.callback(loop.remove_reader, sys.stdin)
        yield


async def _follow(client: SwarmClient, tuner: Tuner, console: Console) -> None:
    """Run the tuning. Print each experiment's result, above a line that says what is being tried."""
    work = asyncio.create_task(run_tuning(client, tuner, partial(console.print, style="yellow")))
    printed = 0
    columns = (BarColumn(bar_width=12), TextColumn("{task.description}", markup=False))
    with Progress(*columns, console=console, transient=True, auto_refresh=False) as progress:
        task = progress.add_task("")
        while not work.done():
            await asyncio.wait({work}, timeout=POLL_S)
            for state in tuner.experiments[printed:]:
                console.print(plain(experiment_line(tuner, state)), markup=False, style="dim")
            printed = len(tuner.experiments)
            elapsed_s = tuner.schedule.since_s(tuner.schedule.started_ns)
            left_s = max(0.0, tuner.schedule.left_s)
            text = f"{plain(activity(tuner)[-1])} At most {age(left_s)} left; any key ends it."
            progress.update(task, completed=elapsed_s, total=elapsed_s + left_s, description=text, refresh=True)
    await work


def write_results(
    session: Session, tuner: Tuner, *, html_file: Path | None, json_file: Path | None, console: Console
) -> None:
    """Print the session's conclusion and the two answers, and write the files.

    Raises TooFewCyclesError after that if a report was wanted, but the tuning ended too soon for one.
    """
    answers = answer_sentences(tuner)
    evidence = None
    with contextlib.suppress(TooFewCyclesError):  # The answers then say why the tuning ended.
        evidence = read_evidence(session)
    conclusion = () if evidence is None else conclusion_text(evidence.conclusion, evidence.end.loop).sentences
    for sentences in filter(None, (conclusion, answers)):
        console.print("", *sentences, sep="\n", markup=False, soft_wrap=True)
    if json_file is not None:
        values = {"session": session.directory.name, "machine": machine(), "settings": session.settings().model_dump()}
        experiments = [to_dict(state) for state in tuner.experiments]
        write_json(json_file, answers_json(tuner) | values | {"experiments": experiments})
    if html_file is not None:
        document = document_of(make_report(evidence or read_evidence(session), days={}))
        opening, *others = document.sections
        best = Section("The best settings", (Items(tuple(answers)),))
        html_file.write_text(to_html(replace(document, sections=(opening, best, *others))), encoding="utf-8")
