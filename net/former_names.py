"""Compatibility with programs written for release 0.1: import paths, moved methods and argument order.

Such a program imports `core.live` or `net.raft`. An import finder, which runs after Python's own, maps each old path to
the current module and returns the same module object. If a module was split, or a name changed because two modules were
merged, the old path is a small module that forwards each name to its current location.
"""

from __future__ import annotations

import functools
import sys
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import CodeType, ModuleType
from typing import Any, Concatenate, Final, ParamSpec, TypeVar

_Class = TypeVar("_Class", bound=type[Any])
_Arguments = ParamSpec("_Arguments")
_Result = TypeVar("_Result")

MOVED: Final = {
    "net.admission": "net.transport.admission",
    "net.auto_queue": "net.consensus.replica.auto_queue",
    "net.batch": "net.consensus.batch",
    "net.bft": "net.consensus.simplex.core",
    "net.bft_fast": "net.consensus.simplex.fast_path",
    "net.bft_repeat": "net.consensus.simplex.views",
    "net.bft_state": "net.consensus.simplex.state",
    "net.bft_views": "net.consensus.simplex.views",
    "net.bft_votes": "net.consensus.simplex.votes",
    "net.bft_voting": "net.consensus.simplex.voting",
    "net.certificate": "net.consensus.certificate",
    "net.checkpoint": "net.consensus.replica.checkpoint",
    "net.decided": "net.consensus.submissions",
    "net.durable": "net.storage.records",
    "net.epoch": "net.consensus.epoch",
    "net.evidence": "net.consensus.simplex.votes",
    "net.fetching": "net.consensus.replica.history",
    "net.framing": "net.transport.framing",
    "net.gossip": "net.consensus.gossip",
    "net.history": "net.consensus.replica.history",
    "net.http": "net.transport.http",
    "net.incarnation": "net.consensus.replica.incarnation",
    "net.laggards": "net.consensus.replica.snapshot_transfer",
    "net.link": "net.transport.link",
    "net.link_model": "net.transport.udp",
    "net.log": "net.storage.log",
    "net.log_records": "net.storage.log",
    "net.membership": "net.consensus.membership",
    "net.membership_change": "net.consensus.epoch",
    "net.mode_switch": "net.consensus.epoch",
    "net.one_rtt_packet": "net.transport.one_rtt.packet",
    "net.one_rtt_reading": "net.transport.one_rtt.reading",
    "net.one_rtt_writing": "net.transport.one_rtt.writing",
    "net.payload_batch": "net.consensus.payload_batch",
    "net.peer": "net.transport.peers",
    "net.quic": "net.transport.endpoint",
    "net.quic_configuration": "net.transport.connection",
    "net.quic_connection": "net.transport.connection",
    "net.quic_peers": "net.transport.peers",
    "net.quorum": "net.consensus.membership",
    "net.raft": "net.consensus.raft.core",
    "net.raft_election": "net.consensus.raft.election",
    "net.raft_leader": "net.consensus.raft.leader",
    "net.raft_log": "net.consensus.raft.log",
    "net.raft_progress": "net.consensus.raft.progress",
    "net.raft_reads": "net.consensus.raft.reads",
    "net.raft_state": "net.consensus.raft.state",
    "net.replica": "net.consensus.replica.core",
    "net.replica_catch_up": "net.consensus.replica.catch_up",
    "net.replica_log": "net.consensus.replica.log",
    "net.replica_ordering": "net.consensus.replica.ordering",
    "net.settings": "net.consensus.settings",
    "net.shell": "net.consensus.replica.shell",
    "net.snapshot_transfer": "net.consensus.replica.snapshot_transfer",
    "net.submissions": "net.consensus.submissions",
    "net.tickets": "net.transport.tickets",
    "net.udp": "net.transport.udp",
    "net.wire.entry_columns": "net.wire.capnp_columns",
}
"""The current path of each moved module, keyed by its old path."""

ELSEWHERE: Final[dict[str, dict[str, str]]] = {
    "net.link": {
        "Refusal": "net.transport.link.HandshakeRefusal",
    },
    "net.bft": {"SafetyViolation": "net.consensus.simplex.deciding.SafetyViolation"},
    # The former base classes map to the cores themselves, so that `isinstance` checks on a core still succeed.
    "net.bft_state": {"BftState": "net.consensus.simplex.core.BftCore"},
    "net.bft_views": {"BftViews": "net.consensus.simplex.core.BftCore"},
    "net.bft_voting": {"BftVoting": "net.consensus.simplex.core.BftCore"},
    "net.raft_election": {"RaftElection": "net.consensus.raft.core.RaftCore"},
    "net.raft_leader": {"RaftLeader": "net.consensus.raft.core.RaftCore"},
    "net.raft_state": {"RaftState": "net.consensus.raft.core.RaftCore"},
}
"""Names that did not move with their module: the current dotted path, keyed by old module path and name."""


class _Forwarding(ModuleType):
    def __setattr__(self, name: str, value: object) -> None:
        # Importing the module `core.memory.verdict` must not hide the function of that name in its package.
        if not (isinstance(value, ModuleType) and callable(getattr(self, name, None))):
            super().__setattr__(name, value)


class FormerNames:
    """An import finder and loader (`importlib.abc`) for one table of moved modules."""

    def __init__(self, moved: Mapping[str, str], elsewhere: Mapping[str, Mapping[str, str]]) -> None:
        """`moved` maps old module paths to current ones.

        `elsewhere` maps an old module path to the names that the current module lacks, each with its full current path.
        """
        self._moved = moved
        self._elsewhere = elsewhere
        self._packages = {old.rpartition(".")[0] for old in moved} & set(moved)
        self._own_specs: dict[str, ModuleSpec | None] = {}

    def find_spec(
        self, name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Implement `importlib.abc.MetaPathFinder`; return None for names that are not in the table."""
        if name not in self._moved:
            return None
        # `python -m` takes `__file__` and `sys.argv[0]` from the origin.
        origin = getattr(find_spec(self._moved[name]), "origin", None)
        return ModuleSpec(name, self, origin=origin, is_package=name in self._packages)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Return the module to import for an old path. This is the moved module itself, or a proxy that forwards
        attribute lookups if the old path was a package or its contents were split among several modules."""
        if spec.name in self._elsewhere or spec.name in self._packages:
            forwarding = _Forwarding(spec.name)
            forwarding.__dict__["__getattr__"] = forward(self._moved[spec.name], self._elsewhere.get(spec.name))
            return forwarding
        module = import_module(self._moved[spec.name])
        self._own_specs[spec.name] = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Restore the module's own `__spec__`, which the import system has replaced with that of the old path."""
        spec = module.__spec__
        if spec is not None and spec.name in self._own_specs:
            module.__spec__ = self._own_specs.pop(spec.name)

    def get_code(self, name: str) -> CodeType | None:
        """Return the current module's code, so that `python -m` works with an old path."""
        spec = find_spec(self._moved[name])
        return None if spec is None or spec.loader is None else spec.loader.get_code(spec.name)  # type: ignore[attr-defined]


def forward(module: str, elsewhere: Mapping[str, str] | None = None) -> Callable[[str], Any]:
    """Return a module-level `__getattr__` (PEP 562) that looks names up in `module`, importing it on first use.
    `elsewhere` maps the names that moved to other modules to their full dotted paths."""
    others: Final = elsewhere or {}

    def look_up(name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        owner, _, now = others.get(name, f"{module}.{name}").rpartition(".")
        return getattr(import_module(owner), now)

    return look_up


def install(moved: Mapping[str, str], elsewhere: Mapping[str, Mapping[str, str]]) -> None:
    """Register an import hook that keeps old module paths importable. See `FormerNames` for the arguments."""
    sys.meta_path.append(FormerNames(moved, elsewhere))


def delegated(
    part: str, method: Callable[Concatenate[Any, _Arguments], _Result]
) -> Callable[Concatenate[Any, _Arguments], _Result]:
    """Return a method that forwards calls to `method` of the object in the attribute named `part`. This keeps an old
    method working after its code has moved into a helper object."""

    @functools.wraps(method)
    def call(self: Any, /, *args: _Arguments.args, **kwargs: _Arguments.kwargs) -> _Result:
        return method(getattr(self, part), *args, **kwargs)

    return call


def former_arguments(
    start: str,
    former: str,
    *,
    when: Callable[[tuple[Any, ...], dict[str, Any]], bool],
    retired: Mapping[str, Any] | None = None,
    convert: Callable[[dict[str, Any]], dict[str, Any]] = dict,
) -> Callable[[_Class], _Class]:
    """Return a class decorator that makes the constructor accept the argument order of release 0.1 as well.

    Args:
        start: The first parameter at which the two orders differ.
        former: The parameters of release 0.1 from that position on, separated by spaces.
        when: Tells whether a call was written for release 0.1. It receives the positional arguments from that position
            on, and the keyword arguments.
        retired: The defaults of parameters that no longer exist.
        convert: Turns the arguments of such a call, by name, into the current ones.
    """
    import inspect  # At the top, it would delay the launch of the early supervisor.

    def decorate(cls: _Class) -> _Class:
        initialise = cls.__init__
        kind = inspect.Parameter.POSITIONAL_OR_KEYWORD
        current = list(inspect.signature(initialise).parameters.values())[1:]
        position = [each.name for each in current].index(start)
        by_name = {each.name: each.replace(kind=kind) for each in current}
        by_name |= {name: inspect.Parameter(name, kind, default=value) for name, value in (retired or {}).items()}
        signature = inspect.Signature([*current[:position], *(by_name[name] for name in former.split())])

        def accept_both(self: Any, *args: Any, **kwargs: Any) -> None:
            if when(args[position:], kwargs):
                args, kwargs = (), convert(signature.bind(*args, **kwargs).arguments)
            initialise(self, *args, **kwargs)

        accept_both.__doc__ = initialise.__doc__
        vars(accept_both)["accepted_signatures"] = inspect.Signature(current), signature
        cls.__init__ = accept_both
        return cls

    return decorate


def first_is_not(kind: type[Any]) -> Callable[[tuple[Any, ...], dict[str, Any]], bool]:
    """Return a predicate for the `when` parameter of `former_arguments`. It treats a call as written for the old
    signature if the first argument that it is given is not an instance of `kind`."""
    return lambda args, _: bool(args) and not isinstance(args[0], kind)
