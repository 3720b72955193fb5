"""A recall, which a node signs without judging, cannot be turned into a signature on another batch."""

from unittest.mock import Mock

import pytest

from core.model.proposals import BAR_DTYPE, PROPOSAL_DTYPE
from core.node.opinions import OpinionKind
from net.messages import Application, Channel
from tests.support.node_context import opinions_of


@pytest.mark.parametrize(("rows", "bars", "is_signed"), [(1, 1, True), (1, 0, True), (0, 53, False), (1, 53, False)])
def test_a_recall_needs_proposals_and_one_bar_for_each(rows, bars, is_signed):
    """The rows, opinions and bars of 25 instruments have the size of 53 bars."""
    sign = Mock(return_value=bytes(64))
    opinions = opinions_of(1, wire=Mock(), judge=Mock(), sign=sign)
    records = bytes(rows * PROPOSAL_DTYPE.itemsize)
    body = bytes(8 + bars * BAR_DTYPE.itemsize)
    opinions.deliver(0, Application(Channel.OPINION, OpinionKind.RECALL, 1, 0, 0, records, body))
    assert sign.called is is_signed
