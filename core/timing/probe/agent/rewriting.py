"""Compiles a function again with its body inside a `with` block, which adds no frame and no variable.

The result is used only if the source, compiled without the block, gives exactly the code that the function has. So a
wrong guess about the source can only leave a function untimed.
"""

from __future__ import annotations

import _ast
import _warnings
import gc
import os
import re
import sys
from functools import lru_cache, partial
from itertools import chain, compress, islice, starmap
from operator import methodcaller, ne
from time import sleep
from types import CodeType

from .hooking.monitoring import DEBUGGER_CALLS
from .system.descriptors import read_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

BLOCK = "<tradetui block>"
"""The constant that stands for the object whose `enter()` returns the block's context manager."""
_CALL = methodcaller("__call__")
_CAN_CHECK = sys.version_info[:2] != (3, 10)
"""Checkpoints would add thread switches to Python 3.10. Python 3.9 switches anywhere, and later ones have `atomic`."""
_FILE = "<tradetui source>"
_NO_SOURCE = (OSError, SyntaxError, ValueError, IndexError, RecursionError)
_FUTURE_ANNOTATIONS = 0x1000000
_HEADER = r"([ \t]*)(?:async +)?(def|class|if|elif|else|try|except|finally|with|for|while)\b *(\w*)"
_DEFINITIONS = r"(?m)^(?:def|class|async) .*\n(?:[ \t#)].*\n|\n)*"
_IMPORTS = r"(?m)^[ \t]*(?:from +\S+ +)?import +(\([^)]*\)|[^;\n]*)"


def _read(path: str) -> tuple[list[str], str]:
    status = os.stat(path)
    return _read_version(path, (status.st_mtime_ns, status.st_size))


@lru_cache(maxsize=16)
def _read_version(path: str, version: tuple[int, int]) -> tuple[list[str], str]:
    """Return a file's lines, and a statement that imports the names which the file imports.

    From Python 3.11 on, a call of a method compiles differently if its object's name is imported.
    """
    if not os.path.isfile(path):  # Reading a pipe, such as /dev/stdin, would take the program's input.
        raise FileNotFoundError(path)
    _, size = version
    data = read_file(path, size, 0)  # `open` could close a descriptor that the program has reused meanwhile.
    if size and not data:
        raise OSError(f"the program closed {path} while it was being read")
    text = re.sub("\r\n?", "\n", data.decode("utf-8", "replace")).lstrip("\ufeff")
    imports = re.sub("#.*", "", "\n,".join(re.findall(_IMPORTS, re.sub(_DEFINITIONS, "", text))))
    names = [part.split()[-1].partition(".")[0] for part in re.split("[(),]", imports) if part.strip()]
    return text.split("\n"), "".join(f"\nimport {name}" for name in names if name.isidentifier())


def _indent(line: str) -> int:
    return len(line) - len(line.lstrip())


def _source_of(code: CodeType) -> str:
    """Return the function's definition on its own lines, below empty versions of the statements around it."""
    lines, imports = _read(code.co_filename)
    first = code.co_firstlineno - 1
    depth, end, is_quoted = _indent(lines[first]), first, False
    while not lines[end].lstrip().startswith(("def ", "async def ")):
        end += 1
    for line in lines[end + 1 :]:
        if not is_quoted and _indent(line) <= depth and line.lstrip()[:1] not in "#)]}":
            break
        is_quoted ^= bool((line.count('"""') + line.count("'''")) % 2)
        end += 1
    above, free = [""] * first, ", ".join(name for name in code.co_freevars if name != "__class__")
    for index in reversed(range(first)):
        if not depth:
            break
        if _indent(lines[index]) < depth and (header := re.match(_HEADER, lines[index])):
            indent, word, name = header.groups()
            above[index] = indent + {"def": f"def {name}({free}):", "class": f"class {name}:"}.get(word, "if 1:")
            depth = len(indent)
    return "\n".join(above + lines[first : end + 1]) + imports + "\n"


def _compile(source: Any, code: CodeType, flags: int = 0) -> Any:
    """Compile `source` as the module of `code` was compiled, without repeating the warnings that it caused then."""
    quiet = ("ignore", None, Warning, re.compile(_FILE), 0)
    filters: Any = getattr(sys.modules.get("warnings"), "filters", _warnings.filters)
    run = partial(compile, source, _FILE, "exec", flags | code.co_flags & _FUTURE_ANNOTATIONS, dont_inherit=True)
    try:  # No bytecode runs between the steps, so no other thread sees the filter.
        steps = (partial(filters.insert, 0, quiet), run, partial(filters.remove, quiet))
        return (building_tree(*steps) if flags else list(map(_CALL, steps)))[1]
    finally:
        if quiet in filters:
            filters.remove(quiet)


def building_tree(*steps: Any) -> list[Any]:
    """Return the results of `steps`, which run only C code and build a syntax tree.

    Before Python 3.11.8, that raises SystemError in any thread that is building one too (CPython issue 106905). Such a
    thread can pause only within a garbage collection, and there is none in progress if this thread can run one.
    """
    if not (3, 11) <= sys.version_info < (3, 11, 8) or not gc.isenabled():
        return list(map(_CALL, steps))
    for _ in range(1_000):
        counts = islice(map(_CALL, (gc.get_stats, partial(gc.collect, 0), gc.get_stats)), 0, 3, 2)
        allowed = chain.from_iterable(compress([(gc.disable, *steps, gc.enable)], starmap(ne, [counts])))
        try:
            if results := list(map(_CALL, allowed)):
                return results[1:-1]
        except BaseException:
            gc.enable()
            raise
        sleep(0.001)
    raise ValueError("a garbage collection does not end")


def statements_of(code: CodeType) -> list[Any]:
    """Return the syntax trees of the statements of a function or module; none if its source is missing."""
    try:
        if code.co_name == "<module>":
            return list(_compile("\n".join(_read(code.co_filename)[0]), code, _ast.PyCF_ONLY_AST).body)
        return list(_definition_in(_compile(_source_of(code), code, _ast.PyCF_ONLY_AST), code).body)
    except _NO_SOURCE:
        return []


def has_moved(code: CodeType) -> bool:
    """Return whether the file of `code` now has it on other lines, or not at all. A missing file does not count."""
    try:
        # Compiling holds up the program, so the whole file is compiled only if the function alone does not match.
        if code.co_name != "<module>" and _has_same_lines(_source_of(code), code):
            return False
    except _NO_SOURCE:
        pass
    try:
        return not _has_same_lines("\n".join(_read(code.co_filename)[0]), code)
    except (IndexError, SyntaxError):
        return code.co_filename.endswith(".py")  # Code that is generated from a template bears the template's name.
    except _NO_SOURCE:
        return False


def _has_same_lines(source: str, code: CodeType) -> bool:
    """Compare only line numbers, because tools such as pytest change the instructions of the code that they load."""
    compiled = _counterpart(source, code)
    if not hasattr(code, "co_lines"):  # Python 3.9
        return compiled.co_lnotab == code.co_lnotab
    return {line for _, _, line in compiled.co_lines() if line} == {line for _, _, line in code.co_lines() if line}


def line_of(code: CodeType, line: int) -> str:
    try:
        return _read(code.co_filename)[0][line - 1]
    except _NO_SOURCE:
        return ""


def _definition_in(tree: Any, code: CodeType) -> Any:
    while getattr(tree, "lineno", 0) < code.co_firstlineno:
        tree = tree.body[0]
    if getattr(tree, "name", "") != code.co_name:
        raise ValueError("another function is defined there")
    return tree


def _counterpart(tree: Any, code: CodeType) -> CodeType:
    found = [_compile(tree, code)]
    for each in found:
        found += [constant for constant in each.co_consts if type(constant) is CodeType]
    result: CodeType = [c for c in found if (c.co_name, c.co_firstlineno) == (code.co_name, code.co_firstlineno)][-1]
    return result


def _at(line: int) -> dict[str, Any]:
    return {"lineno": line, "end_lineno": line, "col_offset": -1, "end_col_offset": -1}


def _added_at(line: int) -> dict[str, Any]:
    """Return the position of added code: none where Python allows that, so that a tracer sees no additional line."""
    return _at(-1 if sys.version_info[:2] == (3, 11) else line)


def _member(name: str, at: dict[str, Any]) -> Any:
    return _ast.Attribute(_ast.Constant(BLOCK, **at), name, _ast.Load(), **at)


def _checkpoint(line: int) -> Any:
    """Return the expression `BLOCK.skips_lines or BLOCK.tracer or BLOCK.passed(line)`."""
    at = _added_at(line)
    passed = _ast.Call(_member("passed", at), [_ast.Constant(line, **at)], [], **at)
    return _ast.BoolOp(_ast.Or(), [_member("skips_lines", at), _member("tracer", at), passed], **at)


def _before_checkpoint(value: Any, line: int) -> Any:
    """Return the expression `(value, checkpoint)[0]`."""
    at = _added_at(line)
    pair = _ast.Tuple([value, _checkpoint(line)], _ast.Load(), **at)
    return _ast.Subscript(pair, _ast.Constant(0, **at), _ast.Load(), **at)


def _with_checkpoints(body: list[Any]) -> list[Any]:
    """Return `body` with a checkpoint after each statement that may take long. Loops get none inside, for speed."""
    result = []
    for each in body:
        result.append(each)
        is_trivial = isinstance(getattr(each, "value", None), (_ast.Constant, _ast.Name, type(None)))
        if isinstance(each, (_ast.If, _ast.Try, _ast.With, _ast.AsyncWith)):
            for field in {"body", "orelse", "finalbody"}.intersection(each._fields):
                setattr(each, field, _with_checkpoints(getattr(each, field)))
            if isinstance(each, _ast.If):
                each.body[:0], each.orelse[:0] = [_statement(each.lineno)], [_statement(each.lineno)]
        elif isinstance(each, _ast.Return):
            each.value = each.value if is_trivial else _before_checkpoint(each.value, each.lineno)
        elif isinstance(each, (_ast.For, _ast.While)) or not is_trivial:
            result.append(_statement(each.lineno))
    return result


def _statement(line: int) -> Any:
    return _ast.Expr(_checkpoint(line), **_added_at(line))


def with_block(code: CodeType, has_checkpoints: bool = False) -> CodeType | None:
    """Return `code` with its body inside `with BLOCK.enter():`; None if its source is missing or does not match."""
    try:
        tree = _compile(_source_of(code), code, _ast.PyCF_ONLY_AST)
        if _counterpart(tree, code) != code:
            return None
        definition = _definition_in(tree, code)
        body = _with_checkpoints(definition.body) if has_checkpoints and _CAN_CHECK else definition.body
        if DEBUGGER_CALLS.intersection(code.co_names):
            # After a final `breakpoint()`, the debugger needs one more line to stop at, or it would stop in the block.
            body.append(_ast.Expr(_member("enter", _at(definition.lineno)), **_at(definition.lineno)))
        at = _added_at(definition.lineno)
        enter = _ast.Call(_member("enter", at), [], [], **at)
        definition.body = [_ast.With([_ast.withitem(enter, None)], body, **at)]
        result = _counterpart(tree, code)
    except _NO_SOURCE:
        return None
    # Inner functions keep their own code objects.
    inner = {each: each for each in code.co_consts if type(each) is CodeType}
    constants = tuple(inner.get(each) if type(each) is CodeType else each for each in result.co_consts)
    if any(type(old) is CodeType and new is None for old, new in zip(result.co_consts, constants)):
        return None
    return result.replace(co_consts=constants, co_filename=code.co_filename)
