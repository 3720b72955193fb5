"""Kernels for an NVIDIA GPU. They need the extra `gpu`; NUMBA_ENABLE_CUDASIM=1 runs them slowly without a card."""

from typing import Any

import numpy as np
from numba import cuda as numba_cuda

# numba's type annotations lack the names used inside a CUDA kernel.
cuda: Any = numba_cuda

# Without numba-cuda, `numba.cuda` is numba's deprecated built-in target, which cannot compile `min` of two numbers.
if getattr(cuda, "implementation", None) != "NVIDIA":
    raise ModuleNotFoundError("No module named 'numba_cuda'", name="numba_cuda")

# numba-cuda 0.30 cannot compile without this alias, which NumPy 2.5 removed.
vars(np).setdefault("row_stack", np.vstack)

# The kernels that rank have one block per row on purpose.
cuda.config.CUDA_LOW_OCCUPANCY_WARNINGS = False
