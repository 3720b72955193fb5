"""Each failure of the GPU becomes one sentence with its remedy, also in `doctor` and `risk`."""

from __future__ import annotations

import io
import json

import pytest
from rich.console import Console

from core.commands.doctor.machine import CHECKS, DoctorError
from core.commands.research import risk
from core.session.process import gpu
from core.session.process.gpu import GpuError, gpu_errors
from core.session.settings import Settings
from net.extras import install_command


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


@pytest.mark.slow
@pytest.mark.parametrize(("draws_min", "reason"), [(1, "no NVIDIA GPU"), (4_000_000, "needs --paths 100000")])
def test_risk_reports_why_the_cpu_computes(no_driver, monkeypatch, tmp_path, draws_min, reason):
    monkeypatch.setattr(risk, "GPU_DRAWS_MIN", draws_min)
    output = io.StringIO()
    files = {wanted: tmp_path / f"{wanted}.json" for wanted in (True, False)}
    for wanted, file in files.items():
        risk.show_risk("us-stocks", 0.99, 2, file, Console(file=output, width=120), paths=500, gpu=wanted)
    assert output.getvalue().count(reason) == 1
    assert json.loads(files[True].read_bytes()) == json.loads(files[False].read_bytes())
