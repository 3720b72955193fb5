"""What a bot has earned over all its sessions, as the report and the monitor show it.

Reading a ledger takes up to seconds of CPU time, so the monitor runs this module as a process of its own.
"""

from __future__ import annotations

import asyncio
import contextlib
import sys
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import msgspec

from core.model.errors import NewerFormatError
from core.model.market.errors import MarketDataError
from core.observe.ledger.trade_statistics import TradeStatistics
from core.session.process.module_command import environment_of, module_command
from core.session.store import Session, SessionError

if TYPE_CHECKING:
    from core.observe.ledger.totals import Ledger

READ_S_MAX: Final = 60.0


@dataclass(frozen=True, slots=True, kw_only=True)
class BotResults:
    sessions: int
    began_ns: int
    is_complete: bool
    """False if the records of an earlier session are lost."""
    equity: float
    profit: float
    total_return: float | None
    statistics: TradeStatistics

    @classmethod
    def of(cls, ledger: Ledger) -> BotResults:
        return cls(
            sessions=len(ledger.records),
            began_ns=ledger.began_ns,
            is_complete=not ledger.missing,
            equity=float(ledger.equity),
            profit=float(ledger.profit),
            total_return=ledger.total_return,
            statistics=ledger.statistics,
        )

    def at_equity(self, equity: float) -> BotResults:
        """Return the results after the equity has changed without a transfer. The statistics stay as they are."""
        gain = equity - self.equity
        total_return = self.total_return
        if total_return is not None and self.equity > 0.0:
            total_return = (1.0 + total_return) * equity / self.equity - 1.0
        return replace(self, equity=equity, profit=self.profit + gain, total_return=total_return)

    def to_dict(self) -> dict[str, Any]:
        totals = {"sessions": self.sessions, "complete": self.is_complete, "profit": self.profit}
        return {**totals, "return": self.total_return, **self.statistics.to_dict()}


@dataclass(frozen=True, slots=True)
class LedgerReader:
    """Reads the results of a session on this host without holding up the caller's process."""

    session: Session

    async def read(self, last_step: int) -> BotResults:
        """Return the results up to the market step `last_step`. Raises SessionError or OSError."""
        process = await asyncio.create_subprocess_exec(
            *module_command(__name__, str(self.session.directory), str(last_step)),
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            env=environment_of("monitor"),
        )
        try:
            output, errors = await asyncio.wait_for(process.communicate(), READ_S_MAX)
        except TimeoutError:
            raise SessionError(f"reading the ledger takes over {READ_S_MAX:g} s") from None
        finally:
            if process.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    process.kill()
                await process.wait()
        if process.returncode:
            last_line = errors.decode(errors="replace").strip().rpartition("\n")[2]
            raise SessionError(last_line or f"reading the ledger ended with code {process.returncode}")
        return msgspec.json.decode(output, type=BotResults)


def main(directory: str, last_step: str) -> None:
    # The monitor uses this module's types, and must not wait for the imports of the recorder and the gateway.
    from core.observe.ledger.chain import read_ledger

    session = Session(Path(directory))
    try:
        if session.is_spread():
            sys.exit("the records are on several hosts")
        results = BotResults.of(read_ledger(session, int(last_step)))
    except (SessionError, MarketDataError, NewerFormatError) as error:
        sys.exit(str(error))
    sys.stdout.write(msgspec.json.encode(results).decode())


if __name__ == "__main__":
    main(*sys.argv[1:])
