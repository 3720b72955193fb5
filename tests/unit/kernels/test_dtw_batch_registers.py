"""The loop that takes most of the time of DTW, compiled for each instruction set and read: vectors stay in registers.

Also for processors that are not here, such as NEON's on x86-64.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from kernels.dtw_batch import pack_patterns
from kernels.instruction_sets import INSTRUCTION_SETS

COMPILE = """
import re, sys
from llvmlite import binding
from numba import njit, types
from kernels import dtw_batch

flat, step = types.Array(types.float32, 1, "C"), types.intp
rows = dtw_batch.two_rows if dtw_batch.TILE == 2 else dtw_batch.four_rows
bare = njit(no_cpython_wrapper=True, no_cfunc_wrapper=True, _nrt=False)(rows.py_func)
bare.compile((flat, step, flat, step, step, step, flat) + (step,) * (dtw_batch.TILE == 2))
(code,) = bare.inspect_llvm().values()
binding.initialize_all_targets()
binding.initialize_all_asmprinters()
triple, processor = sys.argv[1:]
machine = binding.Target.from_triple(triple).create_target_machine(cpu=processor, opt=3)
code = re.sub("^target .*$", "", code, flags=re.MULTILINE)
print(machine.emit_assembly(binding.parse_assembly(f'target triple = "{triple}"\\n{code}')))
"""
FUSED = re.compile(r"\tv?fm(?:la|add)")
TO_STACK = re.compile(r"\tst[pr]\tq.*\[sp|\tv?mov[a-z]*\t%[xyz]mm\d+, .*\(%r[sb]p")


def loops(assembly: str) -> list[list[str]]:
    """The instructions of every loop."""
    lines = assembly.splitlines()
    labels = {line.split(":")[0]: number for number, line in enumerate(lines) if re.match(r"\.?L\w+:", line)}
    found = []
    for number, line in enumerate(lines):
        jump = re.match(r"\t(?:j\w+|b(?:\.\w+)?|cbn?z|tbn?z)\t.*?(\.?L\w+)$", line)
        if jump and labels.get(jump[1], number) < number:
            found.append([each for each in lines[labels[jump[1]] : number] if re.match(r"\t\w", each)])
    return found


@pytest.mark.slow
@pytest.mark.parametrize("name", ["AVX-512", "AVX2", "NEON"])
@pytest.mark.ci_cases("AVX2")
def test_no_vector_of_the_tile_goes_to_memory_for_want_of_a_register(name: str, tmp_path: Path) -> None:
    instructions = next(each for each in INSTRUCTION_SETS if each.name == name)
    triple = "aarch64-unknown-linux-gnu" if name == "NEON" else "x86_64-unknown-linux-gnu"
    # the layout of that set, compiled into code that this processor could run too
    forced = {"NUMBA_CPU_NAME": "generic", "NUMBA_CPU_FEATURES": instructions.feature}
    done = subprocess.run(
        [sys.executable, "-c", COMPILE, triple, instructions.processor],
        env=os.environ | forced | {"NUMBA_CACHE_DIR": str(tmp_path)},
        capture_output=True,
        text=True,
        check=False,
        encoding="utf-8",
    )
    assert done.returncode == 0, done.stderr
    tiles = [loop for loop in loops(done.stdout) if sum(map(bool, map(FUSED.match, loop))) >= 8]
    assert tiles
    assert not [line for loop in tiles for line in loop if TO_STACK.match(line)]


@pytest.mark.slow
def test_no_reference_is_counted_within_a_block(tmp_path: Path) -> None:
    script = """
import numpy as np
from kernels import dtw_batch
rows = np.zeros((1, 8), np.float32)
dtw_batch.library_distances_batch(rows, dtw_batch.pack_patterns(rows), 1, 2)
print(*dtw_batch.block_distances.inspect_llvm().values())
"""
    environment = os.environ | {"NUMBA_CACHE_DIR": str(tmp_path)}
    code = subprocess.check_output([sys.executable, "-c", script], env=environment, encoding="utf-8")
    assert "llvm.fmuladd" in code
    assert "@NRT_incref" not in code


@pytest.mark.parametrize("count", [1, 33, 1000])
def test_blocks_begin_at_a_cache_line(count: int) -> None:
    assert pack_patterns(np.ones((count, 7), np.float32)).ctypes.data % 64 == 0
