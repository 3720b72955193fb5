"""A child that loads the probe keeps the environment that the program gave it."""

import os

from core.timing.probe.agent.carriers import with_probe
from core.timing.probe.agent.hooks import FOLDER


def test_a_child_keeps_its_own_python_path():
    environment = with_probe({"PYTHONPATH": "libraries", "LANG": "C"})
    assert environment == {"PYTHONPATH": f"{FOLDER}{os.pathsep}libraries", "LANG": "C"}
