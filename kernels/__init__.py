"""Numeric kernels in numba and numpy: arrays in, arrays out."""

from kernels import cache

# This must run before any kernel imports numba, which reads its cache directory only once.
cache.use()
