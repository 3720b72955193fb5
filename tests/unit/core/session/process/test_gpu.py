"""Each failure of the GPU becomes one sentence with its remedy, also in `doctor` and `risk`."""

from __future__ import annotations

import io
import json

import pytest
from rich.console import Console

from core.commands.doctor.machine import CHECKS, DoctorError
from core.commands.research import risk, risk_methods
from core.session.process import gpu
from core.session.process.gpu import GpuError, gpu_errors
from core.session.settings import Settings
from net.extras import install_command
from tui.cli.commands import build_parser


@pytest.fixture
def no_driver(monkeypatch):
    monkeypatch.setattr(gpu, "_has_driver", lambda: False)


@pytest.mark.parametrize(
    ("error", "sentence"),
    [
        (ModuleNotFoundError("numba_cuda"), f"the CUDA toolkit is not installed: run `{install_command('gpu')}`"),
        (RuntimeError("Call to cuMemAlloc results in CUDA_ERROR_OUT_OF_MEMORY"), "the GPU has too little free memory"),
        (RuntimeError("CUDA_ERROR_UNKNOWN: a long\nexplanation"), "the GPU failed (CUDA_ERROR_UNKNOWN): check"),
        (TypeError("cannot compile\nline 1"), "the GPU failed (cannot compile): check"),
    ],
)
def test_a_failure_becomes_one_sentence(error, sentence):
    with pytest.raises(GpuError) as raised, gpu_errors():
        raise error
    assert str(raised.value).startswith(sentence)


def test_the_doctor_fails_without_a_card_only_if_gpu_is_set(no_driver):
    check = dict(CHECKS)["gpu"]
    assert "no NVIDIA GPU was found" in check(Settings())
    with pytest.raises(DoctorError, match="no NVIDIA GPU was found"):
        check(Settings(gpu=True))


def run_risk(file, *, gpu):
    """Return the printed text and the JSON document of a short backtest."""
    output = io.StringIO()
    words = ["risk", "--steps=2", "--paths=500", f"--json={file}", *(["--gpu"] if gpu else [])]
    risk.run_risk(build_parser().parse_args(words), Console(file=output, width=120))
    return output.getvalue(), json.loads(file.read_bytes())


@pytest.mark.slow
@pytest.mark.parametrize(("has_card", "reason"), [(False, "no NVIDIA GPU"), (True, "needs --paths 100000")])
def test_a_small_risk_leaves_the_card_closed_and_reports_why(monkeypatch, tmp_path, has_card, reason):
    monkeypatch.setattr(risk, "GPU_DRAWS_MIN", 4_000_000)
    monkeypatch.setattr(gpu, "_has_driver", lambda: has_card)
    monkeypatch.setattr(risk, "open_gpu", lambda: pytest.fail("the card was opened"))
    text, document = run_risk(tmp_path / "gpu.json", gpu=True)
    assert text.count("runs on the CPU") == 1
    assert reason in text
    assert document["monte_carlo"]["device"] == "cpu"
    assert document == run_risk(tmp_path / "cpu.json", gpu=False)[1]


@pytest.mark.slow
def test_risk_reports_that_its_figures_are_from_the_gpu(monkeypatch, tmp_path):
    monkeypatch.setattr(risk, "GPU_DRAWS_MIN", 1)
    monkeypatch.setattr(gpu, "_has_driver", lambda: True)
    monkeypatch.setattr(risk, "open_gpu", lambda: "a card")
    monkeypatch.setattr(risk, "gpu_forecasts", lambda *_, steps, **__: [(0.25, 0.5)] * (steps + 1))
    text, document = run_risk(tmp_path / "gpu.json", gpu=True)
    assert "ran on the GPU, a card" in text
    assert document["monte_carlo"]["device"] == "gpu"
    assert [row["method"] for row in document["methods"] if row["var"] == 0.25] == [risk_methods.FRESH]
