# Every target builds .venv by itself when it is missing or out of date.
PYTHON ?= python3
BIN := .venv/bin
READY := .venv/.ready
TESTS_READY := .venv/.ready-tests
# If it is set, each of the hundreds of processes that tests start compiles our modules again.
unexport PYTHONDONTWRITEBYTECODE
# An environment that runs another folder's code, or none since the checkout was moved, is rebuilt.
RUNS_THIS = import os, sys, tui; sys.exit(not os.path.samefile(tui.__path__[0], "tui"))
$(if $(wildcard $(READY)),$(shell $(BIN)/python -I -c '$(RUNS_THIS)' 2>/dev/null || rm -f $(READY)))

# Enough that a median is known to some per cent; half a minute.
BASELINE := tests/baseline.json
BASELINE_RUN = $(BIN)/tradetui run --cycles 320 --toggles optimised --session
SCRATCH := .compare
# A swarm uses CPU time even while it waits, so a third one saves no time on two cores and causes timeouts.
# Tests with the same `xdist_group` share a fixture, so they share a worker.
SIDE_BY_SIDE := -n 2 --dist loadgroup
PROVE_TARGETS := prove-swarms prove-hosts prove-installation prove-peers prove-soak

# Each stage's share of CI, in minutes of CPU time. On two cores, 30 minutes allow about 56 of them.
BUDGET_installation := 2.5
BUDGET_lint := 2
BUDGET_quick := 4
BUDGET_swarms := 5.6
BUDGET_pythons := 4.2
BUDGET_waiting := 16.5
BUDGET_virtual := 14.2
BUDGET_computing := 4.5

# `check-full` sets FULL, and TESTS may name folders or files. tests/support/tiers/ assigns the tests to the stages.
FULL :=
TESTS :=
SEED = $(shell $(BIN)/python -c 'import random; print(random.randrange(1, 1_000_000))')
stage = $(PYTHON) .ci/stage $(if $(FULL),,--budget $(BUDGET_$(1))) $(1)
# The command `tradetui` limits OpenBLAS in the same way. Its idle threads would spin in each process that tests start.
stage_tests = OPENBLAS_NUM_THREADS=1 $(call stage,$(1)) $(BIN)/pytest -q --stage $(1) $(FULL) $(TESTS)
ON_EVERY_CORE := -n logical --dist worksteal
# .ci/run sets MEMORY_FOLDER. Simulated machines need no disk, but SQLite and DuckDB would sync it all the time.
IN_MEMORY = $(if $(MEMORY_FOLDER),TMPDIR=$(MEMORY_FOLDER))

.PHONY: run installation bytecode test check check-full check-slow check-lint check-swarms check-pythons check-waiting \
	check-virtual check-computing foreground background background-lint lint kernels same-logs compare baseline \
	bench docs screenshots prove $(PROVE_TARGETS) lock clean

run: $(READY)
	$(BIN)/tradetui

installation:
	$(call stage,installation) $(MAKE) --jobs=2 kernels bytecode

# Compile the tests once, instead of in each worker. `test` reports any file that cannot be collected.
bytecode: $(TESTS_READY)
	$(BIN)/pytest -qq --collect-only >/dev/null || true

# What is quick and needs no swarm. The kernels come first, or else each worker would compile them.
test: $(TESTS_READY) kernels
	$(call stage_tests,quick) -n logical

# The short tier, which CI runs.
check: test
	$(MAKE) check-slow

# The full tier. SEED repeats an earlier run.
check-full: $(TESTS_READY)
	@seed=$(SEED); echo "The seed is $$seed."; \
		$(MAKE) check FULL="--full --seed $$seed"; status=$$?; \
		echo "To repeat this run: make check-full SEED=$$seed$(if $(TESTS), TESTS='$(TESTS)')"; exit $$status

# Every stage after `test`. Those that do not mind load use the processor time that the others leave idle.
check-slow: $(TESTS_READY) kernels
	$(MAKE) --jobs=3 --keep-going foreground background background-lint

foreground:
	$(MAKE) --jobs=1 check-swarms check-pythons check-waiting

# The output is printed at the end, so that it does not mix with that of the foreground.
when_idle = output=$$($(BIN)/python .ci/when-idle $(1) 2>&1); status=$$?; printf '%s\n' "$$output"; exit $$status

background:
	@$(call when_idle,$(MAKE) --jobs=1 check-virtual check-computing)

# Lint uses only one core, so it runs beside the other stages.
background-lint:
	@$(call when_idle,$(MAKE) --jobs=1 check-lint)

check-lint check-swarms check-pythons check-waiting check-virtual check-computing: $(TESTS_READY)

check-lint:
	$(call stage,lint) $(MAKE) lint

# Two real swarms disturb each other, so CI runs one at a time.
check-swarms:
	$(call stage_tests,swarms) --durations=15 $(if $(FULL),$(SIDE_BY_SIDE))

# The wheel's monitors in a terminal, on every supported Python. A Python that is not in PATH is a failure.
check-pythons:
	$(call stage_tests,pythons) --durations=5 --fail-on-skip $(if $(FULL),$(SIDE_BY_SIDE))

check-waiting:
	$(call stage_tests,waiting) --durations=15 $(ON_EVERY_CORE)

check-virtual:
	$(IN_MEMORY) $(call stage_tests,virtual) $(ON_EVERY_CORE)

check-computing:
	$(IN_MEMORY) $(call stage_tests,computing) --timeout=2400 $(ON_EVERY_CORE)

kernels: $(READY)
	$(BIN)/tradetui doctor --warm

lint: $(TESTS_READY)
	$(BIN)/ruff check .
	$(BIN)/ruff check --preview --select PLW1514 .
	$(BIN)/ruff format --check .
	$(BIN)/mypy
	$(BIN)/lint-imports

# Shows that a refactoring leaves the virtual tests' logs as they are in the commit BASE. TESTS may name folders or files.
BASE := HEAD
same-logs: $(TESTS_READY) kernels
	$(BIN)/python .ci/same_logs.py $(BASE) $(TESTS)

# This tree against the kept baseline, span by span. Another machine or a busy one shows as slower: it prints, no more.
compare: $(READY)
	@rm -rf $(SCRATCH)
	$(BASELINE_RUN) $(SCRATCH)
	$(BIN)/tradetui compare $(BASELINE) $(SCRATCH) --print-only
	@rm -rf $(SCRATCH)

# Every figure of docs/reference/bench.md, from one run on a quiet machine: hours, or less with FORM=--short.
# The short form stops within 20 minutes; run it again to measure what is left.
# If a task fails, the page is still written, and names that task.
bench: $(TESTS_READY) kernels
	$(BIN)/tradetui bench all $(FORM) --json docs/reference/bench.json; status=$$?; \
		$(BIN)/tradetui bench table docs/reference/bench.json --md docs/reference/bench.md --readme README.md \
		&& exit $$status

# Measures the baseline again. Run it on a quiet machine.
baseline: $(READY)
	@rm -rf $(SCRATCH)
	$(BASELINE_RUN) $(SCRATCH)
	$(BIN)/tradetui compare $(SCRATCH) --keep $(BASELINE)
	@rm -rf $(SCRATCH)

# The pages that are made from the code: commands, settings, keys, screens and spans.
docs: $(READY)
	$(BIN)/python -m tests.reference

# Needs an idle machine. PICTURES="flame cycle" retakes only those.
screenshots: $(TESTS_READY)
	$(BIN)/python -m tests.support.tui.screenshots $(PICTURES)

# Each `prove` test is in one target: hosts and installation take theirs by path, and the others divide the rest by marker.
HOSTS := tests/integration/hosts
INSTALLATION := tests/integration/install tests/integration/net/test_aioquic_versions.py
THE_REST := $(addprefix --ignore=,$(HOSTS) $(INSTALLATION))
PROVE = $(BIN)/pytest -q --full --durations=10 --timeout=3600 --fail-on-skip --continue-on-collection-errors
# The libraries that `peers` tests import. They are kept out of the path of all other tests.
PEERS := .venv/peers

prove:
	$(MAKE) --jobs=1 --keep-going $(PROVE_TARGETS)

$(PROVE_TARGETS): $(TESTS_READY) kernels

# The soak tests run alone, because some count every step that a swarm misses.
prove-swarms:
	$(PROVE) $(SIDE_BY_SIDE) --real-processes -m "swarm and not prove" $(THE_REST); status=$$?; \
		$(PROVE) -m "swarm and prove and not peers" $(THE_REST) && exit $$status

prove-hosts:
	$(PROVE) -m "" $(HOSTS)

prove-installation:
	$(PROVE) -m "not pythons" $(INSTALLATION)

prove-peers:
	PATH="$$PATH:$(BIN)" uv pip install --quiet --python $(BIN)/python --target $(PEERS) --constraint requirements.lock \
		backtesting binance-sdk-spot bt empyrical-reloaded TA-Lib scikit-learn lightgbm torch
	PYTHONPATH="$(abspath $(PEERS))" $(PROVE) -m peers $(THE_REST)

prove-soak:
	$(PROVE) -n logical --dist worksteal -m "prove and not (swarm or peers)" $(THE_REST)

# Regenerates both locks with uv from PATH or .venv. Pins stay unless pyproject.toml forces them; UPGRADE=--upgrade takes the newest.
LOCK = PATH="$$PATH:$(BIN)" UV_PYTHON_DOWNLOADS=never uv pip compile --quiet --universal --python-version 3.11 --generate-hashes \
	--no-emit-index-url --no-header $(UPGRADE) pyproject.toml
lock:
	$(LOCK) --group build --output-file requirements.lock
	$(LOCK) --group dev --constraint requirements.lock --output-file requirements-tests.lock \
		$$(sed -n 's/^\([a-z0-9.-]*\)==.*/--no-emit-package \1/p' requirements.lock)

# The Python files are copied into the environment: see `force-include` in pyproject.toml.
$(READY): requirements.lock pyproject.toml core/own_packages.py core/public/tradetui.py core/strategy/api.py \
		core/timing/probe/probe.py tui/script.py
	@PYTHON="$(PYTHON)" .ci/install

$(TESTS_READY): requirements-tests.lock $(READY)
	@.ci/install tests

clean:
	rm -rf .venv .compare .same-logs .mypy_cache .ruff_cache .pytest_cache
