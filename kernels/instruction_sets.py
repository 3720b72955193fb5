"""The vector instruction sets that the kernels support, with the vector and tile sizes that fit their registers.

The environment variables `NUMBA_CPU_NAME` and `NUMBA_CPU_FEATURES` force a set; see `InstructionSet.environment`.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class InstructionSet(NamedTuple):
    """A SIMD instruction set, with the `lanes` and `tile` parameters at which the DTW kernel ran fastest on it."""

    name: str
    feature: str
    """LLVM's name for the feature; empty if every processor has these instructions."""
    processor: str
    """LLVM's name for a processor that has these instructions and no wider ones."""
    lanes: int
    """Patterns per vector, and per block of the library. A vector spans several registers, so that other patterns are
    computed while a cell of one warping matrix waits for its neighbours."""
    tile: int
    """Window steps per tile, whose latest costs stay in registers: 4 or 2."""

    @property
    def environment(self) -> dict[str, str]:
        """Environment variables that make a new process use this set. The processor must support it."""
        return {"NUMBA_CPU_NAME": self.processor, "NUMBA_CPU_FEATURES": self.feature}


INSTRUCTION_SETS: Final = (
    InstructionSet("AVX-512", "+avx512f", "x86-64-v4", lanes=32, tile=4),
    InstructionSet("AVX2", "+avx2", "x86-64-v3", lanes=32, tile=2),
    InstructionSet("NEON", "+neon", "generic", lanes=16, tile=2),
    InstructionSet("SSE2", "", "x86-64", lanes=16, tile=2),
)
"""The supported instruction sets, widest first."""

NO_VECTORS: Final = InstructionSet("none", "", "", lanes=1, tile=4)


def available(features: str | None = None) -> tuple[InstructionSet, ...]:
    """Return the instruction sets that a processor with `features` supports, widest first.

    features: in LLVM's format, such as `+avx2,-avx512f`. The default is this processor's, ignoring the environment.
    """
    if features is None:
        # Imported late, because LLVM is slow to load.
        from llvmlite import binding

        features = str(binding.get_host_cpu_features().flatten())
    return tuple(each for each in INSTRUCTION_SETS if not each.feature or each.feature in features.split(","))
