"""The vector instructions that the kernels know, and what fits the registers of each.

`NUMBA_CPU_NAME` and `NUMBA_CPU_FEATURES` in the environment force one of them, as `InstructionSet.environment` has it.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class InstructionSet(NamedTuple):
    """Some vector instructions, and the form of DTW that was fastest with them."""

    name: str
    feature: str
    """LLVM's name for the feature; empty if every processor has these instructions."""
    processor: str
    """LLVM's name for one that has these and no wider ones."""
    lanes: int
    """Patterns to a vector, and to a block of the library. A vector takes several registers: one cell of a warping
    matrix waits for its neighbours, and other patterns fill that time."""
    tile: int
    """Window steps to a tile, whose latest costs stay in registers: 4 or 2."""

    @property
    def environment(self) -> dict[str, str]:
        """Has a process that starts with it use these instructions; the processor must have them."""
        return {"NUMBA_CPU_NAME": self.processor, "NUMBA_CPU_FEATURES": self.feature}


INSTRUCTION_SETS: Final = (
    InstructionSet("AVX-512", "+avx512f", "x86-64-v4", lanes=32, tile=4),
    InstructionSet("AVX2", "+avx2", "x86-64-v3", lanes=32, tile=2),
    InstructionSet("NEON", "+neon", "generic", lanes=16, tile=2),
    InstructionSet("SSE2", "", "x86-64", lanes=16, tile=2),
)
"""The widest first."""

NO_VECTORS: Final = InstructionSet("none", "", "", lanes=1, tile=4)


def available(features: str | None = None) -> tuple[InstructionSet, ...]:
    """What a processor with these features has, the widest first.

    features: LLVM's, such as `+avx2,-avx512f`; of this processor by default, whatever the environment forces.
    """
    if features is None:
        # here, since LLVM takes long to load
        from llvmlite import binding

        features = str(binding.get_host_cpu_features().flatten())
    return tuple(each for each in INSTRUCTION_SETS if not each.feature or each.feature in features.split(","))
