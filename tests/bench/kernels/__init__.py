"""`python -m tests.bench kernels`: our kernels against plain Python, scalar numba and other libraries."""
