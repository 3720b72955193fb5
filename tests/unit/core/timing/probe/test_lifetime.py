"""The probe's look at a program's children leaves them to the program."""

import os
import subprocess

import pytest

from core.timing.probe.agent.lifetime import has_child


@pytest.mark.skipif(not hasattr(os, "waitid"), reason="macOS has waitid only from Python 3.13 on")
def test_the_program_still_gets_the_exit_code_of_a_child_that_the_probe_has_seen():
    with subprocess.Popen(["sh", "-c", "exit 3"]) as child:
        os.waitid(os.P_PID, child.pid, os.WEXITED | os.WNOWAIT)
        assert has_child()
        assert child.wait() == 3
