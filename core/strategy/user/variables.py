"""Reads and sets the variables in which a strategy can keep state: its attributes, and its modules' globals."""

from __future__ import annotations

import contextlib
import inspect
import io
import pickle
import sys
from collections.abc import Container, Iterator, Mapping
from types import CodeType
from typing import Any, Final

from core.session.project.importing import project_modules
from core.strategy.api import Strategy
from net.bounded import KIB

_BYTES_MAX: Final = 256 * KIB
"""How much of each variable is read, so that a large model costs no more than a small one."""
_TORCH_IGNORED: Final = ("training", "_flat_weight_refs")
"""The second holds the weak references of a recurrent layer, which cannot be pickled."""
_OURS: Final = ("__", "_abc_", "_parts", "_switch_", "_parameter_", "_remembered_")
"""Prefixes of Python's own names, and of those for spans, switches, parameters and remembered values."""


def attributes(strategy: Strategy) -> dict[str, bytes]:
    """Return the attributes of the instance and its classes, in a form that is only for comparisons."""
    return _pickled(_owners(strategy), _TorchPickler if "torch.nn" in sys.modules else pickle.Pickler)


def variables(strategy: Strategy, namespace: dict[str, Any], skipped: Container[str] = ()) -> dict[str, bytes]:
    """Return the pickled attributes, and the globals of the strategy's own `namespace` and of its project's modules.

    The keys are the names as the user would write them, such as `self.count` or `helpers.CACHE`. A pickle that is too
    large or fails is cut off. The keys in `skipped` are left out.
    """
    return _pickled(_owners(strategy, namespace), pickle.Pickler, skipped)


def set_variables(strategy: Strategy, namespace: dict[str, Any], values: Mapping[str, bytes | None]) -> None:
    """Assign some results of `variables`, and delete those that are None. Values that were cut off are left alone."""
    owners = dict(_owners(strategy, namespace))
    for full_name, value in values.items():
        name = full_name.rpartition(".")[2]
        with contextlib.suppress(Exception):
            owner = owners[full_name.removesuffix(name)]
            if value is None:
                delattr(owner, name)
            else:
                setattr(owner, name, pickle.loads(value))


def with_nested(code: CodeType) -> Iterator[CodeType]:
    yield code
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from with_nested(constant)


def names_in(code: CodeType) -> list[str]:
    """Return the names of the globals and attributes that `code` uses, including its nested functions."""
    return [name for each in with_nested(code) for name in each.co_names]


class _Globals:
    """Presents a function's globals as attributes, because a class from a notebook has no module in a child."""

    def __init__(self, namespace: dict[str, Any]) -> None:
        self.__dict__ = namespace


def _owners(strategy: Strategy, namespace: dict[str, Any] | None = None) -> Iterator[tuple[str, object]]:
    """Yield each object whose attributes are variables, after the prefix of their names."""
    if namespace is not None:
        yield "", _Globals(namespace)
        yield from ((f"{name}.", each) for name, each in project_modules().items() if vars(each) is not namespace)
    yield from ((f"{kind.__name__}.", kind) for kind in type(strategy).__mro__ if kind not in (Strategy, object))
    yield "self.", strategy


def _pickled(
    owners: Iterator[tuple[str, object]], kind: type[pickle.Pickler], skipped: Container[str] = ()
) -> dict[str, bytes]:
    return {
        prefix + name: _pickle_of(value, kind)
        for prefix, owner in owners
        for name, value in list(vars(owner).items())
        if prefix + name not in skipped
        and not (name.startswith(_OURS) or inspect.ismodule(value) or hasattr(type(value), "__get__"))
    }


class _BoundedFile(io.BytesIO):
    def write(self, data: Any) -> int:
        written = super().write(pickle.PickleBuffer(data).raw()[: _BYTES_MAX - self.tell()])
        if self.tell() >= _BYTES_MAX:
            raise OverflowError
        return written


class _TorchPickler(pickle.Pickler):
    """Leaves out the mode of PyTorch's modules, because `self.model.eval()` in `signals` keeps no state."""

    def reducer_override(self, value: Any) -> Any:
        if not isinstance(value, sys.modules["torch.nn"].Module):
            return NotImplemented
        return list, ([each for name, each in vars(value).items() if name not in _TORCH_IGNORED],)


def _pickle_of(value: object, kind: type[pickle.Pickler]) -> bytes:
    file = _BoundedFile()
    pickler = kind(file, protocol=5)
    pickler.fast = True  # Without the memo, equal values give equal bytes.
    with contextlib.suppress(Exception):  # too large, cyclic or not picklable
        pickler.dump(value)
    return file.getvalue()
