"""The arguments of the commands that run a swarm, observe it, change it while it trades, or list its sessions."""

from __future__ import annotations

from core.commands.arguments import (
    Commands,
    add_command,
    add_fresh_flag,
    add_live_flag,
    add_new_session_flag,
    add_number,
    add_reason_flag,
    handler,
)
from core.commands.session_argument import add_session_argument
from core.commands.settings_flags import add_settings_flags
from core.session.process.output_file import add_json_flag


def add_run_command(commands: Commands) -> None:
    run = add_command(
        commands,
        "run",
        "trade without the monitor; --json records how long each stage of the cycle took",
        example="tradetui run --cycles 100 --toggles optimised --json result.json",
    )
    run.add_argument(
        "--cycles",
        type=int,
        metavar="N",
        help="number of cycles to trade; without it, a live market trades until stopped",
    )
    add_json_flag(run)
    add_new_session_flag(run)
    add_fresh_flag(run)
    add_live_flag(run)
    add_settings_flags(run)
    run.set_defaults(run=handler("core.commands.swarm.run:run_run"))


def add_kill_command(commands: Commands) -> None:
    kill = add_command(
        commands,
        "kill",
        "kill switch: send no further order and cancel the open ones, except stops; positions stay open, and "
        "`tradetui reduce` followed by `tradetui flatten` closes them",
        example='tradetui kill --reason "wrong prices"',
    )
    add_reason_flag(kill)
    add_session_argument(kill, "every swarm that trades at an exchange, or else the newest")
    kill.add_argument("--all", action="store_true", help="halt all your swarms, also those on paper")
    kill.add_argument(
        "--cancel-stops",
        action="store_true",
        help="also cancel the stop orders that rest at the exchange; `tradetui resume` places them again",
    )
    kill.set_defaults(run=handler("core.commands.swarm.kill:run_kill"))


def add_reduce_command(commands: Commands) -> None:
    reduce = add_command(
        commands,
        "reduce",
        "only allow orders that bring a position closer to zero",
        example='tradetui reduce --reason "end of the day"',
    )
    add_reason_flag(reduce)
    add_session_argument(reduce)
    reduce.set_defaults(run=handler("core.commands.swarm.trading:run_reduce"))


def add_resume_command(commands: Commands) -> None:
    resume = add_command(
        commands,
        "resume",
        "resume trading after `tradetui kill`, `reduce`, `flatten` or the daily loss limit",
        example='tradetui resume --reason "prices are right again"',
    )
    add_reason_flag(resume)
    add_session_argument(resume)
    resume.set_defaults(run=handler("core.commands.swarm.trading:run_resume"))


def add_flatten_command(commands: Commands) -> None:
    flatten = add_command(
        commands,
        "flatten",
        "close all or some positions now, then only reduce",
        example="tradetui flatten --symbols BTCUSDT",
    )
    add_session_argument(flatten)
    flatten.add_argument("--symbols", metavar="A,B", help="the positions to close (default: all)")
    flatten.add_argument("--yes", action="store_true", help="do not ask for confirmation")
    flatten.add_argument("--wait", type=float, metavar="SECONDS", help="how long to wait for the fills (default: 15 s)")
    flatten.add_argument("--reason", default="", help="reason, shown in every monitor and kept in the log")
    flatten.set_defaults(run=handler("core.commands.swarm.flatten:run_flatten"))


def add_resolve_command(commands: Commands) -> None:
    resolve = add_command(
        commands,
        "resolve",
        "list the orders in doubt (the venue may or may not have them), and settle them by hand",
        example="tradetui resolve desk",
    )
    add_session_argument(resolve)
    which = resolve.add_mutually_exclusive_group()
    which.add_argument(
        "--order",
        metavar="ID",
        help="confirm that this order can no longer reach the venue; the gateway looks it up once more, and books its "
        "fills or closes it",
    )
    which.add_argument(
        "--all",
        action="store_true",
        help="apply --order to every order in doubt that the gateway cannot settle by itself",
    )
    resolve.add_argument(
        "--filled",
        default="",
        metavar="QUANTITY",
        help="with --order: the filled quantity that your account statement shows, or 0; used only if the gateway "
        "cannot find the order at the venue",
    )
    resolve.add_argument("--price", default="", metavar="PRICE", help="average price of the fill given with --filled")
    resolve.add_argument(
        "--fee", default="", metavar="AMOUNT", help="fee paid for the fill given with --filled, in the quote currency"
    )
    resolve.set_defaults(run=handler("core.commands.swarm.resolve:run_resolve"))


def add_limits_command(commands: Commands) -> None:
    limits = add_command(
        commands,
        "limits",
        "show the trading limits of a running swarm; change them while it trades",
        example="tradetui limits order_notional_max=150000",
    )
    limits.add_argument(
        "changes",
        nargs="*",
        metavar="SESSION|NAME=VALUE",
        help="the session, followed by any trading limits to change, as NAME=VALUE; amounts are in the quote "
        "currency, or `none`; price_band_bps is in basis points, and daily_loss_fraction_max is a fraction",
    )
    add_session_argument(limits, word=False)
    limits.set_defaults(run=handler("core.commands.swarm.limits:run_limits"))


def add_parameters_command(commands: Commands) -> None:
    parameters = add_command(
        commands,
        "parameters",
        "show the parameters of your own strategy; change them while it trades",
        example="tradetui parameters steps=30",
    )
    parameters.add_argument(
        "changes",
        nargs="*",
        metavar="SESSION|NAME=VALUE",
        help="the session, followed by any strategy parameters to change, as NAME=VALUE",
    )
    add_session_argument(parameters, word=False)
    parameters.set_defaults(run=handler("core.commands.swarm.parameters:run_parameters"))


def add_members_command(commands: Commands) -> None:
    members = add_command(
        commands,
        "members",
        "show the voting nodes (the default), or add and remove nodes",
        example="tradetui members add",
    )
    actions = members.add_subparsers(dest="action", metavar="ACTION")
    add_session_argument(add_command(actions, "show", "list every member", example="tradetui members show desk"))
    add = add_command(
        actions, "add", "start another node and add it to the voting nodes", example="tradetui members add desk"
    )
    add_session_argument(add)
    remove = add_command(
        actions, "remove", "remove a node from the swarm and end its process", example="tradetui members remove --id 4"
    )
    remove.add_argument("--id", type=int, required=True, metavar="N", help="number of the node")
    add_session_argument(remove)
    members.set_defaults(run=handler("core.commands.swarm.members:run_members"), session=None)


def add_watch_command(commands: Commands) -> None:
    watch = add_command(
        commands,
        "watch",
        "report whether a running swarm becomes slower than in its first cycles",
        example="tradetui watch --looks 3",
    )
    add_session_argument(watch)
    add_number(
        watch,
        "--window N",
        150,
        "number of cycles in the initial reference window and in each later window that is compared with it",
        low=30,
    )
    add_number(
        watch,
        "--looks N",
        0,
        "stop after N comparisons of recent cycle times with the initial ones (0: never stop); exit code 1 if the "
        "swarm is then slower",
        low=0,
    )
    watch.set_defaults(run=handler("core.commands.swarm.watch:run_watch"))


def add_otlp_command(commands: Commands) -> None:
    otlp = add_command(
        commands,
        "otlp",
        "send traces and metrics of a running swarm to an OpenTelemetry collector",
        example="tradetui otlp --endpoint http://127.0.0.1:4318",
    )
    add_session_argument(otlp)
    otlp.add_argument(
        "--endpoint",
        default="http://127.0.0.1:4318",
        metavar="URL",
        help="URL of an OpenTelemetry collector that accepts OTLP over HTTP",
    )
    add_number(otlp, "--seconds S", 0.0, "stop exporting after this many seconds; 0: never", low=0)
    otlp.set_defaults(run=handler("core.commands.swarm.otlp:run_otlp"))


def add_sessions_command(commands: Commands) -> None:
    sessions = add_command(
        commands,
        "sessions",
        "list stored sessions with age, size and state; remove sessions",
        example="tradetui sessions --json sessions.json",
    )
    add_json_flag(sessions)
    sessions.set_defaults(run=handler("core.commands.sessions:run_list"))
    remove = add_command(
        sessions.add_subparsers(dest="action", metavar="ACTION"),
        "remove",
        "delete stopped sessions with their logs, journals and recordings",
        example="tradetui sessions remove --older-than-days 30",
    )
    remove.add_argument(
        "names", nargs="*", metavar="SESSION", help="names of the sessions to delete, as `tradetui sessions` lists them"
    )
    remove.add_argument(
        "--older-than-days",
        type=float,
        metavar="N",
        help="instead of naming sessions, delete every session that has been stopped for more than this many days",
    )
    remove.add_argument(
        "--force",
        action="store_true",
        help="also delete sessions that traded at an outside venue; not needed for a named one that has been continued",
    )
    remove.set_defaults(run=handler("core.commands.sessions:run_remove"))
