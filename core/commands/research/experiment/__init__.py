"""`tradetui experiment`: measures what toggles gain, without the monitor."""

from __future__ import annotations

import argparse
import asyncio
from functools import partial

from rich.console import Console

from core.commands.arguments import ROUNDS_MIN, Commands, add_command, add_number
from core.commands.session_argument import add_session_argument, running_session, session_directory
from core.commands.settings_flags import add_settings_flags, settings_of
from core.model.toggles import ANY_FIELD_OF_KEY
from core.session.process.consoles import remarks
from core.session.process.output_file import add_json_flag
from core.session.settings import ConfigError


def add_experiment_command(commands: Commands) -> None:
    experiment = add_command(
        commands,
        "experiment",
        "measure the effect of toggles on cycle time in interleaved A/B experiments, without the monitor",
        example="tradetui experiment batching --toggles optimised",
    )
    experiment.add_argument(
        "keys",
        nargs="+",
        metavar="KEYS",
        help="toggles to test, by name or by their key in the monitor: `batching` or `b` tests one toggle, "
        "`batching,parallel_orders` or `bp` tests two in every combination, and `aa` compares identical settings as a "
        "control; a session's name or directory may follow",
    )
    add_json_flag(experiment)
    add_number(
        experiment,
        "--replicates N",
        None,
        "maximum number of replicates (repeated A/B measurements) per experiment",
        low=ROUNDS_MIN,
    )
    experiment.add_argument(
        "--attach", action="store_true", help="run the experiment on the running swarm instead of starting a new swarm"
    )
    add_session_argument(experiment, "a new swarm", word=False)
    add_settings_flags(experiment)
    experiment.set_defaults(run=_experiment)


def _experiment(arguments: argparse.Namespace, console: Console) -> int:
    from core.commands.launch.preflight import check_new_session
    from core.commands.research.experiment.running import experiment_keys, run_experiments
    from core.strategy.trial.patience import Patience

    keys, directory = list(arguments.keys), arguments.session
    for word in arguments.keys:
        if (
            directory is None
            and len(keys) > 1
            and not set(word) <= {*ANY_FIELD_OF_KEY, "a"}
            and (session_directory(word) / "session.toml").exists()
        ):
            keys.remove(word)
            directory = session_directory(word)
    session = running_session(directory) if arguments.attach or directory else None
    settings = session.settings() if session is not None else settings_of(arguments)
    if "toggles" not in settings.model_fields_set:  # An experiment means the same on every market.
        settings = settings.model_copy(update={"toggles": "baseline"})
    try:
        keys = [experiment_keys(word, settings) for word in keys]
        if session is None:
            say = partial(remarks(console).print)
            _, readiness = check_new_session(settings, Patience(say), toggle_keys="".join(keys))
            for text in readiness.accept():
                say(text, style="yellow")
        broke_off = asyncio.run(run_experiments(settings, session, keys, arguments.replicates, arguments.json, console))
    except ValueError as error:
        raise ConfigError(str(error)) from None
    return 1 if broke_off else 0
