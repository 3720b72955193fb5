from types import SimpleNamespace

import numpy as np
import pytest

from core.observe.analysis.tries import TryTally
from core.observe.program.observation import _Trial


@pytest.mark.parametrize(("later_calls", "share"), [(0, 0.5), (100, 0.25)])
def test_the_share_of_a_tried_function_leaves_out_the_calls_that_all_followed_a_fork(later_calls, share):
    trial = _Trial(TryTally("bot:score", "new:score"), first_calls=50)
    tree = SimpleNamespace(index={"bot:score": 0})
    for old_ms in [2.0] * 50 + [1.0] * later_calls:
        trial.add(SimpleNamespace(tree=tree, wall_ms=4.0, count=np.array([1]), inclusive_ms=np.array([old_ms])))
    assert trial.result().share == share
