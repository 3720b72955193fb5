"""Counting calls, timing orders, finding another installation, and adding such results to the benchmark page."""

from __future__ import annotations

import asyncio
import json
import signal
import subprocess
import sys
import venv
from collections import Counter
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest
from rich.console import Console

from core.commands.launch.required import check_required
from core.lab.bench.harness import Rows, Run
from core.lab.bench.installation import Installation, python_of
from core.lab.bench.latency import measure
from core.lab.bench.latency.measure import BAR_NS, Client, first_orders_ms, rows_of
from core.lab.bench.published.document import PublishError, read_document, to_markdown
from core.lab.bench.rows import Row
from core.lab.bench.speed import stepped, swarm_process
from core.lab.bench.speed.calls import Cost, counting_environment, read_calls
from core.session.settings import ConfigError, load_settings
from core.session.settings.live_defaults import LIVE_TOGGLES
from core.session.store import SessionError
from tests.support.paths import REPOSITORY

WORKER = """
import sys, threading
def counted(): pass
def work():
    for _ in range(7): counted()
print(flush=True)
for _ in sys.stdin:
    work()
    thread = threading.Thread(target=work); thread.start(); thread.join()
    print(flush=True)
"""


def test_the_timed_swarm_may_start_and_has_the_default_toggles(tmp_path: Path) -> None:
    block = measure.Block("127.0.0.1:9", ["AAAUSDT", "BBBUSDT"], tmp_path / "keys.json", tmp_path)
    words = measure.swarm_client(Installation()).command(block)
    flags = dict(word.removeprefix("--").split("=", 1) for word in words[words.index("run") + 1 :])
    stated = {name.replace("-", "_"): value for name, value in flags.items() if name not in ("cycles", "session")}
    settings = load_settings(**stated)
    check_required(settings)
    assert settings.toggles == LIVE_TOGGLES


def test_calls_are_counted_in_every_thread_from_the_first_request_on(tmp_path: Path) -> None:
    pipe = subprocess.PIPE
    command = [sys.executable, "-c", WORKER]
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, bufsize=0, env=counting_environment(tmp_path)) as worker:
        worker.stdout.readline()
        assert not asyncio.run(read_calls(worker.pid, tmp_path))
        worker.stdin.write(b"\n")
        worker.stdout.readline()
        assert asyncio.run(read_calls(worker.pid, tmp_path))["<string>", "counted"] == 14


def test_the_net_count_excludes_what_timers_do_in_the_same_time() -> None:
    calls = Counter({("a.py", "cycle"): 100, ("a.py", "timer"): 60, ("", "len"): 30})
    cost = Cost("leader", 10, 0.05, calls, Counter({("a.py", "timer"): 20}), rests=3.0)
    assert (cost.python_calls, cost.cpu_ms) == (16.0, 5.0)
    assert cost.per_cycle(python=True) == {("a.py", "cycle"): 10.0, ("a.py", "timer"): 0.0}
    assert cost.per_cycle(python=False) == {("", "len"): 3.0}


def test_a_bar_is_timed_by_its_first_order_and_left_out_without_one() -> None:
    arrivals_ns = [bar * BAR_NS + ms * 1_000_000 for bar, ms in ((9, 1), (10, 8), (10, 5), (12, 7), (13, 1))]
    assert first_orders_ms(arrivals_ns, range(10, 13)) == [5.0, 7.0]


def test_latencies_are_compared_over_the_rounds_that_all_clients_completed() -> None:
    ours = Client("ours", list, blocks_ms=[[4.0, 5.0, 9.0]] * 6 + [[100.0]])
    theirs = Client("theirs", list, blocks_ms=[[10.0, 10.0]] * 6)
    assert rows_of([ours, theirs]) == [
        Row("latency.p50", "ms", 5.0, "theirs", 10.0, 2.0, 2.0, 2.0),
        Row("latency.p99", "ms", 9.0, "theirs", 10.0),
        Row("latency.bars", "count", 18.0, "theirs", 12.0),
    ]


def test_an_installation_is_found_by_its_folder_or_a_program_in_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PYTHONPATH", raising=False)
    programs = tmp_path / ".venv" / "bin"
    programs.mkdir(parents=True)
    (programs / "python").symlink_to(sys.executable)
    (programs / "tradetui").touch()
    (tmp_path / "linked").symlink_to(programs / "tradetui")
    for given in (tmp_path, programs.parent, programs / "python", programs / "tradetui", tmp_path / "linked"):
        assert python_of(str(given)) == str(programs / "python")
    with pytest.raises(ConfigError, match="no Python environment found at"):
        python_of(str(programs / "missing"))
    (tmp_path / "core" / "node").mkdir(parents=True)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    with pytest.raises(ConfigError, match="remove it from PYTHONPATH"):
        python_of(str(tmp_path))


def write_part(folder: Path, rows: list[dict[str, object]], **machine: object) -> tuple[Path, Path]:
    """Return results with two rows of one table, and a part with `rows` from the same machine, in the format of 0.3."""
    document = read_document(REPOSITORY / "docs" / "reference" / "bench.json")
    document["settings"].pop("added", None)
    document["rows"] = rows_named("all.cycles_per_s.link4ms", "scale.link.1ms", ours=1.0)
    results, part = folder / "all.json", folder / "part.json"
    results.write_text(json.dumps(document))
    settings = {"taken": "2030-01-02T03:04:05+0000", "run": "2030-01-02T03:04:05+0000"}
    part.write_text(json.dumps({"machine": document["machine"] | machine, "settings": settings, "rows": rows}))
    return results, part


def rows_named(*names: str, ours: float = 777.0) -> list[dict[str, object]]:
    return [{"name": name, "unit": "ms", "ours": ours} for name in names]


def test_added_tables_replace_their_namesakes_and_the_page_dates_them(tmp_path: Path) -> None:
    names = ("toggle.b", "against.link4ms.cpu_ms", "latency.p99", "calls.instruments20.node-1", "o: cycle, slow links")
    results, part = write_part(tmp_path, rows_named(*names))
    others = read_document(results)["rows"]
    for _ in range(2):
        read_document(results, [part])
    document = read_document(results)
    assert [row for row in document["rows"] if row["name"] not in names] == others
    page = to_markdown(document)
    assert page.count("| 777 |") == page.count("from a separate run on 2030-01-02 at 03:04") == len(names)
    assert "## Other results" not in page


def test_a_stored_mixture_is_refused_until_a_part_replaces_the_whole_table(tmp_path: Path) -> None:
    results, part = write_part(tmp_path, rows_named("all.cycles_per_s.link4ms", "scale.link.1ms"))
    document = read_document(results)
    document["settings"]["added"] = {"scale.link.1ms": "2029-01-02T03:04:05+0000"}
    results.write_text(json.dumps(document))
    with pytest.raises(PublishError, match=r"would mix .*`scale.link.1ms` \(a separate run on 2029.*bench all` again"):
        read_document(results)
    assert to_markdown(read_document(results, [part])).count("| 777 |") == 2


@pytest.mark.parametrize(
    ("rows", "machine", "message"),
    [
        ([], {"cores": 999}, r"different machines \(cores\)"),
        ([{"name": "x"}], {}, "was not written by"),
        (rows_named("scale.link.1ms"), {}, "would mix rows of different runs"),
    ],
)
def test_a_part_that_does_not_fit_changes_nothing(tmp_path: Path, rows: list, machine: dict, message: str) -> None:
    results, part = write_part(tmp_path, rows, **machine)
    before = results.read_bytes()
    with pytest.raises(PublishError, match=message):
        read_document(results, [part])
    assert results.read_bytes() == before


def test_leader_changes_are_counted_from_who_led_the_cycles(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(stepped, "cpu_by_process", lambda session: {})
    client = Mock(cycles=[], trade_on=AsyncMock(), snapshot=lambda: Mock(cycles_total=100))
    side = stepped.SteppedSwarm(Mock(), client)
    for leaders in ([0, 0], [0, 1, 0], [2]):
        client.cycles += [Mock(cycle=cycle, leader=leader) for cycle, leader in enumerate(leaders, side.cycles + 1)]
        asyncio.run(side.block(len(leaders)))
    assert side.leaders == [0, 1, 0, 2]


@pytest.mark.parametrize(("bars_with_orders", "count"), [((10, 13, 14), 2), ((9, 16, 17), 1), ((9, 99), 0)])
def test_a_block_without_orders_is_extended_to_the_next_order(
    bars_with_orders: tuple[int, ...], count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(measure, "_arrivals_ns", lambda: [bar * BAR_NS + 5_000_000 for bar in bars_with_orders])
    assert asyncio.run(measure._time_bars(10, 4)) == [5.0] * count


def test_an_environment_without_tradetui_gets_a_remedy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONPATH", raising=False)
    venv.create(tmp_path, symlinks=True)
    with pytest.raises(SessionError, match=r"tradetui is not installed for .* -m pip install"):
        Installation("other", python_of(str(tmp_path))).compile_kernels()


def test_a_child_that_ctrl_c_ended_is_not_reported_as_a_failure() -> None:
    async def benchmark() -> Rows:
        yield []
        signal.raise_signal(signal.SIGINT)
        raise SessionError("the child exited with code -2")

    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with pytest.raises(KeyboardInterrupt):
            Run(Console(quiet=True)).execute(benchmark(), None)
    finally:
        signal.signal(signal.SIGINT, before)


def test_an_interrupted_worker_waits_for_its_swarm_to_stop(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    started = AsyncMock()
    monkeypatch.setattr(swarm_process, "create_session", Mock())
    monkeypatch.setattr(swarm_process, "start_swarm", Mock(return_value=started))
    monkeypatch.setattr(asyncio, "to_thread", AsyncMock(side_effect=asyncio.CancelledError))
    with pytest.raises(asyncio.CancelledError):
        asyncio.run(swarm_process.run_swarm(tmp_path, {}))
    started.stop.assert_awaited_once()
