"""Tests whether the nodes agree on each order, judged by the exchange. Start reading at `rig.py`."""
