import os
import subprocess
import sys

import pytest

from core.observe.program.workers import Workers


@pytest.mark.slow
def test_a_workers_processor_time_stays_after_it_has_ended():
    workers, source = Workers(), "import time\nwhile time.process_time() < 0.2: pass\ninput('x')"
    assert workers.parts(os.getpid()) == ()
    with subprocess.Popen([sys.executable, "-c", source], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        child.stdout.read(1)
        workers.parts(os.getpid())
        child.communicate(b"\n")
    (part,) = workers.parts(os.getpid())
    assert (part.name, part.ms) == ("workers", 0)
    assert part.overlapping_ms > 150
