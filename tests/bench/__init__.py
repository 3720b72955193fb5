"""The developers' benchmarks: `python -m tests.bench SUBJECT`. They use the harness in `core/lab/bench/`."""
