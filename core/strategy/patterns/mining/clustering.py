"""Mines a pattern library from history: k-medoids under DTW, forward returns, and an out-of-sample test.

Only the library's part of a recording is read (see `core.strategy.patterns`). Its first 70 % yields the patterns; the
rest, with no row in common, tests them. Clustering is by Voronoi iteration (Park and Jun 2009, A simple and fast
algorithm for K-medoids clustering), starting from a regular grid of candidate windows.

Quality is the rank correlation between the clusters' mean forward returns in sample and out of sample. Its null
distribution comes from shifting the returns circularly in time, by the same amount for all instruments. This keeps
their autocorrelation and cross-correlation, and breaks only their link to the patterns. A shift is at least a window
plus its horizon in either direction; a shorter one would pair a window with a return that overlaps the window or its
own return.

Each finished task is saved in the work folder, so a stopped run can resume. The recording and the candidates' labels
are read from disk in parts, so neither has to fit into memory.
"""

from __future__ import annotations

import hashlib
import io
import json
import shutil
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.strategy.patterns.mining.partitions import partitions_of
from core.strategy.patterns.mining.workers import Assign, Candidates, Centre, Task, Workers
from net.storage.files import replace_file

IN_SAMPLE: Final = 0.7

CHUNK: Final = 2_048
"""Number of candidate windows per task."""

CLUSTERS_A_TASK: Final = 32

SHIFTS: Final = 999
"""Maximum number of shifts in the significance test; a short out-of-sample part allows fewer."""

FORMAT: Final = 2

Report = Callable[[str, int, int], None]
"""A progress callback that takes the stage, the number of finished tasks and the total number."""


@dataclass(frozen=True, slots=True)
class MiningSettings:
    """All settings that determine the mined library. The choice of workers does not affect it."""

    source: str
    window: int = 64
    patterns: int = 1_000
    horizon: int = 1
    band_fraction: float = 0.1
    stride: int = 1
    iterations: int = 5
    seed: int = 1
    reading: str = ""
    """Options for reading the recording; see `core.market.load.load_market`."""

    @property
    def band(self) -> int:
        return max(1, int(self.window * self.band_fraction))

    def key(self) -> str:
        """Return a digest of the settings and the recording's data."""
        settings = asdict(self)
        if not self.reading:
            # Keep the key of work that was saved by a release without this setting.
            del settings["reading"]
        digest = hashlib.sha256(json.dumps([FORMAT, settings], sort_keys=True).encode())
        digest.update(partitions_of(self.source, self.reading).digest.encode())
        return digest.hexdigest()[:16]


@dataclass(frozen=True, slots=True, eq=False)
class MinedLibrary:
    """k mined patterns, largest cluster first. The arrays correspond to `core.strategy.patterns.PatternLibrary`."""

    patterns: NDArray[np.float32]
    instrument: NDArray[np.int64]
    end_row: NDArray[np.int64]
    members: NDArray[np.int64]
    forward_return: NDArray[np.float64]
    """Mean forward return of each cluster's in-sample members."""
    members_out: NDArray[np.int64]
    forward_return_out: NDArray[np.float64]
    """Mean forward return of each cluster's out-of-sample members; NaN if it has none."""
    horizon: int
    rank_correlation: float
    p_value: float
    """Fraction of the circular time shifts of the returns, including no shift, that reach `rank_correlation`."""
    shifts: int
    """Number of shifts tested; the p-value is at least 1 / (shifts + 1)."""
    symbols: NDArray[np.str_]
    span_ns: NDArray[np.int64]
    """Unix times of the first and the last row that mining read, including the rows of forward returns."""
    iterations: int


def mine(settings: MiningSettings, workers: Workers, work: Path, report: Report) -> MinedLibrary:
    """Mine a library, resuming from the tasks saved in `work`. Call `remove_work` once the library is saved.

    Raises ValueError if a setting is out of range or the recording is too short, MarketDataError if the recording is
    refused, and WorkersError if the workers fail.
    """
    inside, outside = _samples(settings)
    folder = work / settings.key()
    folder.mkdir(parents=True, exist_ok=True)
    run = _Stages(workers, folder, report)
    count = min(settings.patterns, len(inside))
    medoids = np.unique(((np.arange(count) + 0.5) * len(inside) / count).astype(np.int64))
    done = 0
    while True:
        labels = run.assign(f"assign-{done}", inside, inside.windows(medoids), settings.band)
        if done == settings.iterations:
            break
        centred = run.centre(f"centre-{done}", inside, labels, medoids, settings.band)
        done += 1
        if np.array_equal(centred, medoids):
            break
        medoids = centred
    labels_out = run.assign("out", outside, inside.windows(medoids), settings.band)
    return _judge(settings, (inside, outside), medoids, (labels, labels_out), done, report)


def remove_work(settings: MiningSettings, work: Path) -> None:
    """Delete the saved tasks of these settings, and `work` itself if it is then empty. Raises OSError."""
    shutil.rmtree(work / settings.key())
    if not any(work.iterdir()):
        work.rmdir()


def _samples(settings: MiningSettings) -> tuple[Candidates, Candidates]:
    least = min(settings.window, settings.patterns, settings.horizon, settings.stride, settings.iterations)
    if least < 1 or settings.window < 2 or not 0.0 < settings.band_fraction <= 1.0:
        raise ValueError(
            "invalid mining settings: --window must be 2 or more; --k, --horizon, --stride and --iterations must be 1 "
            "or more; band_fraction must be above 0 and at most 1"
        )
    found = partitions_of(settings.source, settings.reading)
    instruments, rows = found.closes.shape
    split = int(rows * IN_SAMPLE)
    common: dict[str, Any] = {
        "source": settings.source, "window": settings.window, "stride": settings.stride, "instruments": instruments,
        "digest": found.digest, "reading": settings.reading,
    }  # fmt: skip
    inside = Candidates(first_end=settings.window - 1, stop_end=split - settings.horizon, **common)
    # The two samples share no row, in a window or in its forward return.
    outside = Candidates(first_end=split + settings.window - 1, stop_end=rows - settings.horizon, **common)
    if not (len(inside) and len(outside)):
        raise ValueError(
            f"the part of {settings.source} reserved for the pattern library has {rows} rows, too few for"
            f" windows of {settings.window} steps in both its in-sample and out-of-sample parts; give a shorter "
            "--window or a longer recording"
        )
    return inside, outside


class _Stages:
    """Runs the stages of mining, and saves each task's result in its own file."""

    def __init__(self, workers: Workers, folder: Path, report: Report) -> None:
        self._workers = workers
        self._folder = folder
        self._report = report

    def assign(self, stage: str, candidates: Candidates, medoids: NDArray[np.float32], band: int) -> Labels:
        starts = range(0, len(candidates), CHUNK)
        tasks = [Assign(candidates, first, min(first + CHUNK, len(candidates)), medoids, band) for first in starts]
        return Labels(self._run(stage, tasks), CHUNK)

    def centre(
        self, stage: str, candidates: Candidates, labels: Labels, medoids: NDArray[np.int64], band: int
    ) -> NDArray[np.int64]:
        members = labels.members(len(medoids))
        # A duplicate of an earlier medoid has no members; leave it unchanged.
        filled = [k for k, numbers in enumerate(members) if len(numbers)]
        groups = [filled[first : first + CLUSTERS_A_TASK] for first in range(0, len(filled), CLUSTERS_A_TASK)]
        tasks = [Centre(candidates, tuple(members[k] for k in group), band) for group in groups]
        centred = medoids.copy()
        centred[filled] = np.concatenate([np.load(file) for file in self._run(stage, tasks)])
        return centred

    def _run(self, stage: str, tasks: Sequence[Task]) -> list[Path]:
        """Run the tasks that have no saved result, and return the result files of all tasks."""
        files = [self._folder / f"{stage}-{number}.npy" for number in range(len(tasks))]
        missing = [number for number, file in enumerate(files) if not file.exists()]
        done = len(tasks) - len(missing)
        self._report(stage, done, len(tasks))
        for place, result in self._workers.results([tasks[number] for number in missing]):
            number = missing[place]
            content = io.BytesIO()
            np.save(content, result)
            replace_file(files[number], content.getvalue())
            done += 1
            self._report(stage, done, len(tasks))
        return files


def _judge(
    settings: MiningSettings,
    samples: tuple[Candidates, Candidates],
    medoids: NDArray[np.int64],
    labels: tuple[Labels, Labels],
    done: int,
    report: Report,
) -> MinedLibrary:
    """Test the clusters out of sample and build the library. Both tuples are (in sample, out of sample)."""
    inside, outside = samples
    k = len(medoids)
    members, total = np.zeros(k, np.int64), np.zeros((1, k))
    for first, some in labels[0].parts():
        members += np.bincount(some, minlength=k)
        returns = inside.returns(np.arange(first, first + len(some)), settings.horizon)
        total[0] += np.bincount(some, weights=returns, minlength=k)
    mean = _means(total, members)[0]
    members_out, totals_out = _shifted_totals(settings, outside, labels[1], k, report)
    means_out = _means(totals_out, members_out)
    mean_out = means_out[0]
    both = (members > 0) & (members_out > 0)
    correlation = _rank_correlation(mean[both], mean_out[both])
    # The first row is unshifted, and counts as one of the shifts.
    as_much = sum(_rank_correlation(mean[both], shifted[both]) >= correlation for shifted in means_out)
    order = np.argsort(-members, kind="stable")
    order = order[members[order] > 0]
    found = partitions_of(settings.source, settings.reading)
    instrument, end_row = inside.place(medoids[order])
    return MinedLibrary(
        patterns=inside.windows(medoids[order]),
        instrument=instrument,
        end_row=end_row,
        members=members[order],
        forward_return=mean[order],
        members_out=members_out[order],
        forward_return_out=mean_out[order],
        horizon=settings.horizon,
        rank_correlation=correlation,
        p_value=as_much / len(means_out),
        shifts=len(means_out) - 1,
        symbols=np.array(found.symbols),
        span_ns=np.array(found.span_ns),
        iterations=done,
    )


def _shifted_totals(
    settings: MiningSettings, outside: Candidates, labels: Labels, k: int, report: Report
) -> tuple[NDArray[np.int64], NDArray[np.float64]]:
    """Return each cluster's member count, and the sums of the members' forward returns, [1 + shifts, clusters].

    The first row of sums is unshifted. Only one instrument is in memory at a time.
    """
    steps = outside.per_instrument
    shifts = [0, *_shifts(settings, steps)]
    members, totals = np.zeros(k, np.int64), np.zeros((len(shifts), k))
    for instrument in range(outside.instruments):
        report("judging", instrument, outside.instruments)
        first = instrument * steps
        some = labels.between(first, first + steps)
        returns = outside.returns(np.arange(first, first + steps), settings.horizon)
        members += np.bincount(some, minlength=k)
        for place, shift in enumerate(shifts):
            totals[place] += np.bincount(some, weights=np.roll(returns, shift), minlength=k)
    report("judging", outside.instruments, outside.instruments)
    return members, totals


def _shifts(settings: MiningSettings, steps: int) -> list[int]:
    """Return up to `SHIFTS` offsets by which to rotate an instrument's `steps` candidates against their returns.
    Each offset moves them by at least a window plus its horizon, whichever way round it is measured."""
    least = -(-(settings.window + settings.horizon) // settings.stride)
    free = max(0, steps - 2 * least + 1)
    chosen = np.arange(free)
    if free > SHIFTS:
        chosen = np.random.default_rng(settings.seed).choice(free, SHIFTS, replace=False)
    return (least + chosen).tolist()


def _means(totals: NDArray[np.float64], count: NDArray[np.int64]) -> NDArray[np.float64]:
    """Divide each row of `totals` by `count`; a cluster without members gives NaN."""
    empty = np.full_like(totals, np.nan)
    return np.divide(totals, count, out=empty, where=np.broadcast_to(count > 0, totals.shape))


def _rank_correlation(a: NDArray[np.float64], b: NDArray[np.float64]) -> float:
    """Return Spearman's correlation, or 0 for fewer than three values. Ties are rare, so ranks are not averaged."""
    if a.size < 3:
        return 0.0
    ranks = [np.argsort(np.argsort(values, kind="stable"), kind="stable") for values in (a, b)]
    return float(np.corrcoef(ranks[0], ranks[1])[0, 1])


def save_library(path: Path, settings: MiningSettings, library: MinedLibrary) -> None:
    """Write every array, and the settings as JSON, into one .npz file. Raises OSError."""
    arrays: dict[str, Any] = {name: np.asarray(value) for name, value in asdict(library).items()}
    content = io.BytesIO()
    np.savez(content, settings=json.dumps(asdict(settings)), **arrays)
    replace_file(path, content.getvalue())


# The candidates' cluster labels are stored on disk, one file per task, and read in parts.

MEMBERS_MAX: Final = 256
"""Maximum number of members used to choose a medoid; a larger cluster is sampled evenly."""


@dataclass(frozen=True, slots=True)
class Labels:
    """The cluster label of each candidate, in int32 .npy files of `chunk` labels each; the last may have fewer."""

    files: Sequence[Path]
    chunk: int

    def parts(self) -> Iterator[tuple[int, NDArray[np.int32]]]:
        """Yield the number of each file's first candidate, and the file's labels."""
        for number, file in enumerate(self.files):
            yield number * self.chunk, np.load(file)

    def between(self, first: int, stop: int) -> NDArray[np.int32]:
        numbers = range(first // self.chunk, -(-stop // self.chunk))
        together = np.concatenate([np.load(self.files[number]) for number in numbers])
        return together[first - numbers.start * self.chunk :][: stop - first]

    def members(self, clusters: int) -> list[NDArray[np.int64]]:
        """Return the numbers of each cluster's members, ascending. Large clusters are sampled down to `MEMBERS_MAX`."""
        counts = np.zeros(clusters, np.int64)
        for _, labels in self.parts():
            counts += np.bincount(labels, minlength=clusters)
        wanted = [
            np.linspace(0, n - 1, MEMBERS_MAX).astype(np.int64) if n > MEMBERS_MAX else np.arange(n) for n in counts
        ]
        seen = np.zeros(clusters, np.int64)
        found: list[list[NDArray[np.int64]]] = [[] for _ in range(clusters)]
        for first, labels in self.parts():
            order = np.argsort(labels, kind="stable")
            here = np.bincount(labels, minlength=clusters)
            starts = np.cumsum(here) - here
            for cluster in np.flatnonzero(here):
                before = seen[cluster]
                low, high = np.searchsorted(wanted[cluster], [before, before + here[cluster]])
                places = wanted[cluster][low:high] - before
                found[cluster].append(first + order[starts[cluster] + places])
            seen += here
        return [np.concatenate(some) if some else np.empty(0, np.int64) for some in found]
