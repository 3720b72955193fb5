"""Compare the logs that the virtual tests of CI leave in this tree and in another commit.

    make same-logs BASE=main TESTS=tests/integration/stops

One seed gives the same logs in every run, so a refactoring must leave each node's log and each venue's journal
unchanged, byte for byte. Each side runs its own tests on its own source, in this tree's environment.

This file is also the pytest plug-in that records the digests, so it works with commits that are older than itself.
"""

from __future__ import annotations

import argparse
import hashlib
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Generator
from pathlib import Path

import pytest

REPOSITORY = Path(__file__).resolve().parent.parent
CACHE = REPOSITORY / ".same-logs"
RECORD_VARIABLE = "SAME_LOGS_RECORD"
STARTED_AT = re.compile(r"\d{8}-\d{6}-")
"""The real date and time in the default name of a session's folder."""

Digests = dict[str, dict[str, str]]
"""The digest of each file, by the test's id and then by the file's path in the test's folder."""


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Function) -> Generator[None]:
    """Append one line to the record for each log and journal that the test has left."""
    try:
        return (yield)
    finally:
        folder = item.funcargs.get("tmp_path")
        if isinstance(folder, Path):
            files = sorted([*folder.rglob("node-*/log"), *folder.rglob("venue.journal")])
            lines = [f"{item.nodeid}\t{file.relative_to(folder)}\t{_digest(file.read_bytes())}\n" for file in files]
            # A single write keeps the lines of two workers apart.
            with open(os.environ[RECORD_VARIABLE], "ab", buffering=0) as record:
                record.write("".join(lines).encode())


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:16]


def run_tests(tree: Path, tests: list[str]) -> str:
    """Run the virtual tests of a tree, and return the record of their digests. Exit if a test fails."""
    with tempfile.NamedTemporaryFile("r", encoding="utf-8") as record:
        environment = os.environ | {
            RECORD_VARIABLE: record.name,
            "PYTHONPATH": str(Path(__file__).resolve().parent),
            "PYTHONHASHSEED": "0",
            "OPENBLAS_NUM_THREADS": "1",
        }
        options = ["-q", "-p", Path(__file__).stem, "--stage", "virtual", "-n", "logical", "--dist", "worksteal"]
        # `-m` puts the tree first on `sys.path`, before the checkout that the environment was installed from.
        result = subprocess.run([sys.executable, "-m", "pytest", *options, *tests], cwd=tree, env=environment)
        if result.returncode != 0:
            sys.exit(f"The tests in {tree} failed, so their logs were not compared.")
        return record.read()


def record_of_commit(name: str, tests: list[str]) -> str:
    """Return the record of a commit. It is kept, and a record of all tests serves for any selection."""
    revision = ["git", "rev-parse", "--verify", "--quiet", f"{name}^{{commit}}"]
    commit = subprocess.run(revision, cwd=REPOSITORY, capture_output=True, encoding="utf-8").stdout.strip()
    if not commit:
        sys.exit(f"{name!r} is not a commit; name one with BASE, as in `make same-logs BASE=main`.")
    # Some logs differ between versions of Python.
    key = f"{commit}-{sys.implementation.cache_tag}"
    complete = CACHE / f"{key}.tsv"
    use_complete = complete.exists() or not tests
    kept = complete if use_complete else CACHE / f"{key}-{_digest(' '.join(tests).encode())}.tsv"
    if not kept.exists():
        with tempfile.TemporaryDirectory() as folder:
            archive = subprocess.run(["git", "archive", commit], cwd=REPOSITORY, check=True, stdout=subprocess.PIPE)
            subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
            record = run_tests(Path(folder), tests)
        CACHE.mkdir(exist_ok=True)
        kept.write_text(record, encoding="utf-8")
    return kept.read_text(encoding="utf-8")


def parse(record: str, tests: list[str]) -> Digests:
    """Return the digests of the selected tests."""
    prefixes = tuple(os.path.normpath(test) for test in tests)
    digests: Digests = {}
    for line in record.splitlines():
        test, file, digest = line.split("\t")
        if not prefixes or test.startswith(prefixes):
            digests.setdefault(test, {})[STARTED_AT.sub("", file)] = digest
    return digests


def compare(before: Digests, after: Digests) -> bool:
    """Print the differences, and return whether the tests that both sides have left the same files."""
    for test in sorted(before.keys() - after.keys()):
        print(f"only in the other commit: {test}")
    for test in sorted(after.keys() - before.keys()):
        print(f"only in this tree: {test}")
    shared = sorted(before.keys() & after.keys())
    if not shared:
        print("No test left logs on both sides, so nothing was compared.")
        return False
    different = [test for test in shared if before[test] != after[test]]
    for test in different:
        files = {file for file, _ in before[test].items() ^ after[test].items()}
        print(f"DIFFERENT: {test}: {', '.join(sorted(files))}")
    file_count = sum(len(after[test]) for test in shared)
    print(f"Compared {file_count} files of {len(shared)} tests. Tests with a difference: {len(different)}.")
    return not different


def main() -> int:
    parser = argparse.ArgumentParser(description="Compare the virtual tests' logs with those of another commit.")
    parser.add_argument("commit")
    parser.add_argument("tests", nargs="*", help="folders or files, relative to the repository; by default all")
    arguments = parser.parse_args()
    before = parse(record_of_commit(arguments.commit, arguments.tests), arguments.tests)
    after = parse(run_tests(REPOSITORY, arguments.tests), arguments.tests)
    return 0 if compare(before, after) else 1


if __name__ == "__main__":
    sys.exit(main())
