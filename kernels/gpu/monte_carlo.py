"""Value at risk and expected shortfall by Monte Carlo on the GPU, from the draws to the tail.

The paths are those of `kernels.monte_carlo` for the same seed, within float32 rounding, and the tail is that of
`kernels.loss_tail`. Two launches serve many portfolios, and only two numbers of each return to the host.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from kernels.checks import checked_level
from kernels.gpu import cuda
from kernels.loss_tail import whole_losses
from kernels.monte_carlo import check_draws
from kernels.philox import philox

LOSSES_AT_ONCE: Final = 64_000_000
"""Maximum losses held on the device, at 4 bytes each, unless one portfolio has more paths."""
DRAW_THREADS: Final = 256
TAIL_THREADS: Final = 1024

_DIGIT_BITS: Final = 8
_DIGITS: Final = 1 << _DIGIT_BITS
_SIGN: Final = 1 << 31
_LOW: Final = np.uint64(0xFFFFFFFF)
_UNIFORM_STEP: Final = np.float32(2.0**-24)
# The streams of Philox's counter, as in `kernels.monte_carlo`.
_SHOCKS: Final = 0
_CHI_SQUARED: Final = 1
_ODD_DEGREE: Final = 2

Model = tuple[NDArray[np.float64], float]
"""A portfolio as `kernels.monte_carlo.portfolio_loadings` returns it."""


def monte_carlo_tails(
    portfolios: Sequence[Model], *, paths: int, first_seed: int, degrees: int, level: float
) -> list[tuple[float, float]]:
    """Return each portfolio's value at risk and expected shortfall under Student-t shocks.

    All portfolios have the same number of assets, and portfolio i has the seed `first_seed` + i. Raises ValueError as
    `kernels.monte_carlo.monte_carlo_losses` and `kernels.loss_tail.loss_tail`.
    """
    check_draws(paths, first_seed, degrees)
    whole = whole_losses.py_func(paths, checked_level(level))
    tail_size = max((1.0 - level) * paths, float(whole))
    at_once = max(1, min(len(portfolios), LOSSES_AT_ONCE // paths))
    losses = cuda.device_array((at_once, paths), np.float32)
    blocks = math.ceil(paths / DRAW_THREADS)
    figures: list[tuple[float, float]] = []
    for first in range(0, len(portfolios), at_once):
        part = portfolios[first : first + at_once]
        # One upload: each row holds a portfolio's loadings, followed by its mean return.
        models = cuda.to_device(np.array([np.append(*each) for each in part], np.float32))
        tails = cuda.device_array((len(part), 2), np.float64)
        draw_losses[len(part) * blocks, DRAW_THREADS](models, np.uint64(first_seed + first), degrees, losses)
        read_tails[len(part), TAIL_THREADS](losses, whole, tail_size, tails)
        figures += map(tuple, tails.copy_to_host().tolist())
    return figures


@cuda.jit
def draw_losses(models: Any, first_seed: Any, degrees: int, losses: Any) -> None:
    """Fill `losses` [portfolios, paths], with one thread for each loss."""
    rows = models.shape[0]
    assets = models.shape[1] - 1
    row = cuda.blockIdx.x % rows
    path = cuda.blockIdx.x // rows * DRAW_THREADS + cuda.threadIdx.x
    if path >= losses.shape[1]:
        return
    seed = first_seed + np.uint64(row)
    moved = np.float32(0.0)
    for first in range(0, assets, 4):
        bits = _random_bits(seed, path, first // 4, _SHOCKS)
        shocks = _normals(bits[0], bits[1]) + _normals(bits[2], bits[3])
        for k in range(4):
            if first + k < assets:
                moved += models[row, first + k] * shocks[k]
    losses[row, path] = -models[row, assets] - moved * _stretch(seed, path, degrees)


_philox: Final = cuda.jit(device=True)(philox.py_func)


@cuda.jit(device=True)
def _random_bits(seed: Any, path: int, step: int, stream: int) -> Any:
    # The masks tell the compiler that 32-bit multiplications suffice.
    counter = np.uint64(path) & _LOW, np.uint64(step) & _LOW, np.uint64(stream), np.uint64(0)
    return _philox(*counter, seed & _LOW, seed >> np.uint64(32))


@cuda.jit(device=True)
def _squared_radius(bits: Any) -> Any:
    """Return a chi-squared variate with two degrees of freedom, from the upper 24 of 32 random bits."""
    uniform = np.float32((bits >> np.uint64(8)) + np.uint64(1)) * _UNIFORM_STEP
    return np.float32(-2.0) * np.float32(math.log(uniform))


@cuda.jit(device=True)
def _normals(radius_bits: Any, angle_bits: Any) -> Any:
    """Return two independent standard normals, by Box-Muller."""
    radius = np.float32(math.sqrt(_squared_radius(radius_bits)))
    turn = np.float32(angle_bits >> np.uint64(8)) * _UNIFORM_STEP - np.float32(0.5)
    angle = np.float32(2.0 * math.pi) * turn
    return radius * np.float32(math.cos(angle)), radius * np.float32(math.sin(angle))


@cuda.jit(device=True)
def _stretch(seed: Any, path: int, degrees: int) -> Any:
    """Return the factor that turns a path's normal shocks into Student-t ones."""
    chi_squared = np.float32(0.0)
    for first in range(0, degrees // 2, 4):
        bits = _random_bits(seed, path, first // 4, _CHI_SQUARED)
        for k in range(4):
            if first + k < degrees // 2:
                chi_squared += _squared_radius(bits[k])
    if degrees % 2:
        bits = _random_bits(seed, path, 0, _ODD_DEGREE)
        normal = _normals(bits[0], bits[1])[0]
        chi_squared += normal * normal
    return np.float32(math.sqrt(np.float32(degrees - 2) / max(chi_squared, np.float32(1e-30))))


@cuda.jit
def read_tails(losses: Any, whole: int, tail_size: float, tails: Any) -> None:
    """Fill `tails` [portfolios, 2] with the value at risk and the shortfall, with one block for each portfolio.

    The value at risk is the loss that `whole` others precede, largest first. The shortfall adds the mean excess over it
    in a tail of `tail_size` losses.
    """
    row = losses[cuda.blockIdx.x]
    thread = cuda.threadIdx.x
    value_at_risk = np.float64(_ranked(row, whole))
    excess = 0.0
    for path in range(thread, row.size, TAIL_THREADS):
        excess += max(np.float64(row[np.uint64(path)]) - value_at_risk, 0.0)
    # Summed in a fixed order, so that a seed always gives the same figure.
    excesses = cuda.shared.array(TAIL_THREADS, np.float64)
    excesses[thread] = excess
    cuda.syncthreads()
    if thread == 0:
        for other in range(1, TAIL_THREADS):
            excess += excesses[other]
        tails[cuda.blockIdx.x, 0] = value_at_risk
        tails[cuda.blockIdx.x, 1] = value_at_risk + excess / tail_size


@cuda.jit(device=True)
def _ranked(row: Any, larger: Any) -> Any:
    """Return the (`larger` + 1)-th largest number in `row` to every thread of the block.

    This is a radix selection: each pass counts the next digit of the keys that begin with the digits found so far.
    """
    thread = cuda.threadIdx.x
    counts = cuda.shared.array(_DIGITS, np.uint32)
    prefix = 0
    for shift in range(32 - _DIGIT_BITS, -1, -_DIGIT_BITS):
        for digit in range(thread, _DIGITS, TAIL_THREADS):
            counts[digit] = 0
        cuda.syncthreads()
        for path in range(thread, row.size, TAIL_THREADS):
            digits = _key(row[np.uint64(path)]) >> shift
            if digits >> _DIGIT_BITS == prefix:
                cuda.atomic.add(counts, digits & (_DIGITS - 1), 1)
        cuda.syncthreads()
        digit = _DIGITS - 1
        while larger >= counts[digit]:
            larger -= np.int64(counts[digit])
            digit -= 1
        prefix = prefix << _DIGIT_BITS | digit
        cuda.syncthreads()
    return np.int32(_flip_negative(prefix - _SIGN)).view(np.float32)


@cuda.jit(device=True)
def _key(number: Any) -> Any:
    """Map a float32 to an integer from 0 to 2**32 - 1 that sorts in the same order."""
    return _flip_negative(np.int64(np.float32(number).view(np.int32))) + _SIGN


@cuda.jit(device=True)
def _flip_negative(bits: Any) -> Any:
    """Reverse the order of the bit patterns of negative floats, which grow as the number falls."""
    return bits ^ (_SIGN - 1) if bits < 0 else bits
