"""Names from the command modules of releases 0.1 and 0.2, which only programs written for those releases use."""

from __future__ import annotations

from core.commands.arguments import Commands
from core.commands.bench.parts import GROUPS, ONE_THREAD, add_kernel_bench, add_order_benchmark, run_kernel_bench
from core.commands.research.mine import add_mine_command, run_mine
from core.commands.research.risk import add_risk_command, market_of, run_risk
from core.commands.results.pnl import add_pnl_command
from core.commands.results.verify import add_verify_command
from core.commands.swarm.kill import add_kill_command
from core.commands.swarm.limits import limit_names
from core.commands.swarm.reduce import add_reduce_command
from core.commands.swarm.resume import add_resume_command

__all__ = [
    "GROUPS",
    "NAMES",
    "ONE_THREAD",
    "add_kernel_bench",
    "add_kernel_commands",
    "add_order_benchmark",
    "add_order_commands",
    "market_of",
    "run_kernel_bench",
    "run_mine",
    "run_risk",
]

NAMES = limit_names()


def add_order_commands(commands: Commands) -> None:
    add_kill_command(commands)
    add_reduce_command(commands)
    add_resume_command(commands)
    add_verify_command(commands)
    add_pnl_command(commands)


def add_kernel_commands(commands: Commands) -> None:
    add_risk_command(commands)
    add_mine_command(commands)
