"""What a cycle asks of the peers after the previous step's fills."""

from __future__ import annotations
