"""Opens the GPU, and turns each of its failures into one sentence with the remedy."""

from __future__ import annotations

import ctypes
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from net.extras import install_command

DRIVER_MIN: Final = 580
"""The first release of NVIDIA's driver that runs CUDA 13, which the extra `gpu` installs."""
_NO_CARD: Final = f"no NVIDIA GPU was found: check that `nvidia-smi` shows a card, with driver {DRIVER_MIN} or later"
CPU_INSTEAD: Final = "patterns are matched on the CPU, because "
"""Start of the event in which a node gives its reason for not using the GPU."""


class GpuError(RuntimeError):
    """The GPU cannot be used. The message gives the cause and the remedy."""


def open_gpu() -> str:
    """Return the name of the GPU that `kernels.gpu` will use. Raises GpuError.

    A process that has called this must not fork one that uses the GPU.
    """
    # First, because the toolkit is no remedy without a driver, and takes seconds to import.
    require_driver()
    with gpu_errors():
        from kernels.gpu import cuda

        if _is_simulated():
            return "numba's simulator"
        if not cuda.cudadrv.nvvm.is_available():
            raise ModuleNotFoundError("libNVVM")
        if not cuda.is_available():
            raise GpuError(_NO_CARD)
        return str(cuda.get_current_device().name)


def require_driver() -> None:
    """Raise GpuError if NVIDIA's driver is missing. This does not open the card."""
    if not (_is_simulated() or _has_driver()):
        raise GpuError(_NO_CARD)


def _is_simulated() -> bool:
    return os.environ.get("NUMBA_ENABLE_CUDASIM") == "1"


def _has_driver() -> bool:
    try:
        ctypes.CDLL("libcuda.so.1")
    except OSError:
        return False
    return True


@contextmanager
def gpu_errors() -> Iterator[None]:
    """Turn any exception in the block into a GpuError. The CUDA libraries' exceptions have no common base class."""
    try:
        yield
    except GpuError:
        raise
    except ModuleNotFoundError as error:
        raise GpuError(f"the CUDA toolkit is not installed: run `{install_command('gpu')}`") from error
    except Exception as error:
        cause = _cause(error)
        if cause == "CUDA_ERROR_OUT_OF_MEMORY":
            raise GpuError(
                "the GPU has too little free memory: end other programs that `nvidia-smi` lists, or use fewer "
                "patterns or paths"
            ) from error
        raise GpuError(
            f"the GPU failed ({cause}): check the card with `nvidia-smi`, which must show driver {DRIVER_MIN} or "
            "later, and restart"
        ) from error


def _cause(error: Exception) -> str:
    """Return the driver's name for the error, which all CUDA libraries quote, or else the message's first line."""
    if name := re.search(r"CUDA_ERROR_\w+", f"{error} {error!r}"):
        return name.group()
    return str(error).strip().partition("\n")[0] or type(error).__name__
