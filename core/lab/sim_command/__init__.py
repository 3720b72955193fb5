"""`tradetui sim`: runs consensus and gateways under seeded, simulated faults, and checks them after every event."""

from __future__ import annotations

import argparse

from rich.console import Console

from core.commands.arguments import Commands, add_command, add_number
from core.model.cores import usable_cores
from core.session.process.output_file import add_json_flag
from core.session.settings import ConfigError


def add_sim_command(commands: Commands) -> None:
    sim = add_command(
        commands,
        "sim",
        "simulate consensus and gateways under faults, checking their safety properties after every event",
        example="tradetui sim --family bft --seeds 20",
    )
    add_number(sim, "--seeds N", 200, "number of simulated clusters, one for each random seed", low=1)
    add_number(sim, "--first SEED", 0, "the first seed")
    families = ("raft", "reads", "bft", "auto", "switching", "members", "gateways", "all")
    sim.add_argument(
        "--family",
        choices=families,
        default="all",
        help="kinds of cluster to simulate, by consensus mode and type of fault; `gateways` simulates gateway "
        "failovers and lost journals",
    )
    add_number(
        sim, "--events N", 2_000, "minimum number of events to simulate in each cluster; ignored by `--family gateways`"
    )
    add_number(sim, "--jobs N", usable_cores(), "worker processes", low=1)
    add_json_flag(sim)
    add_number(
        sim,
        "--replay SEED",
        None,
        "replay the simulation with this seed, for the cluster given by --kind, and print each event",
    )
    sim.add_argument(
        "--kind",
        default="raft, n = 4",
        help='kind of cluster for --replay, as named in the results table, such as "bft, n = 4, one liar"',
    )
    sim.set_defaults(run=_simulate)


def _simulate(arguments: argparse.Namespace, console: Console) -> int:
    from core.lab.sim_command.running import KINDS_OF_FAMILY, replay, simulate

    if arguments.replay is not None:
        if arguments.kind not in (kinds := KINDS_OF_FAMILY["all"]):
            raise ConfigError(f"--kind {arguments.kind!r}: expected one of {', '.join(map(repr, kinds))}")
        return 0 if replay(arguments.kind, arguments.replay, arguments.events, console) else 1
    sound = simulate(
        arguments.family, arguments.seeds, arguments.first, arguments.events, arguments.jobs, arguments.json, console
    )
    return 0 if sound else 1
