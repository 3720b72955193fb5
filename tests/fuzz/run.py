"""Run one fuzz target under atheris, guided by coverage.

The run continues after a finding and keeps the shortest input for each distinct failure. Once the fault is fixed, move
that input to tests/fuzz/found/TARGET/, where every test run replays it. The exit status is 1 if anything was found.
"""

from __future__ import annotations

import argparse
import logging
import os
import resource
import sys
import tempfile
import time
import traceback
import zlib
from pathlib import Path
from random import Random

from tests.fuzz import targets
from tests.support.paths import REPOSITORY

INPUT_BYTES_MAX = 8_192
INPUT_CPU_S_MAX = 2.0
MEMORY_STEP_BYTES_MAX = 24 << 20
"""How far one input may raise the peak memory of the process."""


class Campaign:
    """Counts executions, and keeps the inputs that fail or cost too much."""

    def __init__(self, target: targets.Target, folder: Path) -> None:
        self._target = target
        self._folder = folder
        self.executions = self.accepted = 0
        self.findings: dict[str, bytes] = {}

    def execute(self, data: bytes) -> None:
        self.executions += 1
        began_s, peak_bytes = time.process_time(), _peak_bytes()
        try:
            self.accepted += self._target.check(data)
        except Exception as error:
            frames = traceback.extract_tb(error.__traceback__)
            place = next(frame for frame in reversed(frames) if frame.filename.startswith(_ROOT))
            # The first byte tells scenarios apart that fail the same assertion.
            scenario = f"-{sum(data[:1]) & 0x7F}" if isinstance(error, AssertionError) else ""
            self._keep(f"{type(error).__name__}-{Path(place.filename).stem}-{place.lineno}{scenario}", data, error)
        if time.process_time() - began_s > INPUT_CPU_S_MAX:
            self._keep(f"slow-{zlib.crc32(data):08x}", data, "too much CPU time")
        if _peak_bytes() - peak_bytes > MEMORY_STEP_BYTES_MAX:
            self._keep(f"memory-{zlib.crc32(data):08x}", data, "too much memory")

    def _keep(self, name: str, data: bytes, cause: object) -> None:
        if name not in self.findings:
            print(f"found {name}: {str(cause)[:150]!r}", flush=True)
        if name not in self.findings or len(data) < len(self.findings[name]):
            self.findings[name] = data
            (self._folder / name).write_bytes(data)


_ROOT = str(REPOSITORY)


def _peak_bytes() -> int:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * 1024


def main() -> None:
    import atheris

    parser = argparse.ArgumentParser(prog="python -m tests.fuzz.run", description=__doc__)
    parser.add_argument("target", choices=targets.NAMES)
    parser.add_argument("findings", type=Path, help="folder for the inputs that fail")
    parser.add_argument("--seconds", type=float, default=600.0, help="length of the run (default: 600)")
    arguments = parser.parse_args()
    arguments.findings.mkdir(parents=True, exist_ok=True)
    logging.disable()
    with atheris.instrument_imports(include=["core", "net"], enable_loader_override=False):
        target = targets.load(arguments.target)
    campaign, corpus = Campaign(target, arguments.findings), tempfile.TemporaryDirectory()
    for number, seed in enumerate(target.seeds()):
        target.check(seed)  # lazy imports and caches are not charged to an input
        Path(corpus.name, str(number)).write_bytes(seed)
    began_s, began_cpu_s = time.monotonic(), time.process_time()

    def execute(data: bytes) -> None:
        campaign.execute(data)
        if time.monotonic() - began_s < arguments.seconds:
            return
        print(
            f"{arguments.target}: {campaign.executions} executions ({campaign.accepted} accepted) in "
            f"{arguments.seconds:g} s, {time.process_time() - began_cpu_s:.0f} s of CPU time, "
            f"{len(campaign.findings)} findings",
            flush=True,
        )
        corpus.cleanup()
        os._exit(bool(campaign.findings))  # libFuzzer never returns, and reports SystemExit as a crash

    def mutate(data: bytes, size_max: int, seed: int) -> bytes:
        return target.mutate(data, Random(seed))[:size_max] if seed % 2 else atheris.Mutate(data, size_max)

    options = [f"-max_len={INPUT_BYTES_MAX}", "-len_control=0", "-mutate_depth=2", "-timeout=120", "-verbosity=0"]
    options.append(f"-artifact_prefix={arguments.findings}/")
    atheris.Setup([sys.argv[0], corpus.name, *options], execute, custom_mutator=mutate)
    atheris.Fuzz()


if __name__ == "__main__":
    main()
