"""The command line of the developers' benchmarks."""

from __future__ import annotations

import pytest
from rich.console import Console

from core.lab.bench.harness import Run
from core.lab.bench_commands import DEVELOPERS_SUBJECTS
from tests.bench.commands import build_parser
from tests.support.command_line import said

SUBJECTS = sorted(build_parser()._children())


# `kernels` has a handler of its own, which starts the process again.
@pytest.mark.parametrize("subject", [subject for subject in SUBJECTS if subject != "kernels"])
def test_a_subject_has_every_argument_of_its_benchmark(subject: str) -> None:
    arguments = build_parser().parse_args([subject, "PATH"] if subject == "against" else [subject])
    function, values = arguments.run.bind(arguments)
    assert hasattr(function(Run(Console(quiet=True)), **values), "__anext__")


def test_tradetui_bench_knows_every_subject_that_it_lacks() -> None:
    assert sorted(DEVELOPERS_SUBJECTS) == SUBJECTS


@pytest.mark.parametrize("words", ["bench quic", "bench quic --rounds 6", "help bench quic"])
def test_tradetui_bench_says_where_a_subject_went(words, capsys, monkeypatch) -> None:
    code, _, errors = said(capsys, monkeypatch, *words.split())
    assert code == 2
    assert errors.endswith("run `python -m tests.bench quic` in a checkout\n")


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("monitor --replicates 5", "--replicates 5: must be at least 6"),
        ("monitor --seconds 0", "--seconds 0.0: must be above 0"),
        ("quic --soak-s -1", "--soak-s -1.0: must be at least 0"),
        ("wire --rounds 5", "--rounds 5: must be at least 6"),
        ("probe --seconds 11", "--seconds 11.0: must be above 0 and at most 10"),
    ],
)
def test_a_number_out_of_range_is_refused(words, message, capsys) -> None:
    with pytest.raises(SystemExit) as ended:
        build_parser().parse_args(words.split())
    assert ended.value.code == 2
    assert f": {message};" in capsys.readouterr().err
