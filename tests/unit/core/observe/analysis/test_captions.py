"""The captions that other packages write are classified as their authors intend."""

from __future__ import annotations

from core.observe.analysis.captions import CaptionKind, is_injected
from core.observe.analysis.overload import ProcessorUse
from core.session.process import kernel_compiling
from core.session.settings import Settings


def test_only_a_nodes_fault_is_a_fault_but_venue_errors_are_injected_too():
    captions = Settings(fault_equivocate_node=1, venue_drop_rate=0.1, pace="5/s").captions()
    assert CaptionKind.FAULT.among(captions) == ["fault: node 1 equivocates"]
    assert list(filter(is_injected, captions)) == ["venue drops 10.0% (injected)", "fault: node 1 equivocates"]


def test_overload_and_uncompiled_kernels_are_recognised():
    assert CaptionKind.of(ProcessorUse((), None, (0.6,), True).warning) is CaptionKind.OVERLOAD
    assert CaptionKind.of(kernel_compiling.CAPTION) is CaptionKind.NUMPY_KERNELS
