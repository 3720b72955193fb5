"""Compiles a function again with its body inside a `with` block, which adds no frame and no variable.

The result is used only if the source, compiled without the block, gives exactly the code that the function has. So a
wrong guess about the source can only leave a function untimed.
"""

from __future__ import annotations

import _ast
import _warnings
import re
import sys
from functools import lru_cache, partial
from operator import methodcaller
from types import CodeType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

BLOCK = "<tradetui block>"
"""The constant that stands for the object whose `enter()` returns the block's context manager."""
_FILE = "<tradetui source>"
_FUTURE_ANNOTATIONS = 0x1000000
_HEADER = r"([ \t]*)(?:async +)?(def|class|if|elif|else|try|except|finally|with|for|while)\b *(\w*)"
_DEFINITIONS = r"(?m)^(?:def|class|async) .*\n(?:[ \t#)].*\n|\n)*"
_IMPORTS = r"(?m)^[ \t]*(?:from +\S+ +)?import +(\([^)]*\)|[^;\n]*)"


@lru_cache(maxsize=16)
def _read(path: str) -> tuple[list[str], str]:
    """Return a file's lines, and a statement that imports the names which the file imports.

    From Python 3.11 on, a call of a method compiles differently if its object's name is imported.
    """
    with open(path, encoding="utf-8", errors="replace") as file:
        text = file.read().lstrip("\ufeff")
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
    steps = (partial(filters.insert, 0, quiet), run, partial(filters.remove, quiet))
    try:  # No bytecode runs between the steps, so no other thread sees the filter.
        return list(map(methodcaller("__call__"), steps))[1]
    finally:
        if quiet in filters:
            filters.remove(quiet)


def _counterpart(tree: Any, code: CodeType) -> CodeType:
    found = [_compile(tree, code)]
    for each in found:
        found += [constant for constant in each.co_consts if type(constant) is CodeType]
    result: CodeType = [c for c in found if (c.co_name, c.co_firstlineno) == (code.co_name, code.co_firstlineno)][-1]
    return result


def with_block(code: CodeType) -> CodeType | None:
    """Return `code` with its body inside `with BLOCK.enter():`; None if its source is missing or does not match."""
    try:
        definition = tree = _compile(_source_of(code), code, _ast.PyCF_ONLY_AST)
        if _counterpart(tree, code) != code:
            return None
        while getattr(definition, "lineno", 0) < code.co_firstlineno:
            definition = definition.body[0]
        if getattr(definition, "name", "") != code.co_name:
            return None
        block = _compile("\n" * (definition.lineno - 1) + f"with {BLOCK!r}.enter(): 0", code, _ast.PyCF_ONLY_AST)
        block.body[0].body, definition.body = definition.body, block.body
        result = _counterpart(tree, code)
    except (OSError, SyntaxError, ValueError, IndexError, RecursionError):
        return None
    # Inner functions keep their own code objects.
    inner = {each: each for each in code.co_consts if type(each) is CodeType}
    constants = tuple(inner.get(each) if type(each) is CodeType else each for each in result.co_consts)
    if any(type(old) is CodeType and new is None for old, new in zip(result.co_consts, constants)):
        return None
    return result.replace(co_consts=constants, co_filename=code.co_filename)
