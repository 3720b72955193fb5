"""The monitor on a profiled program: what it shows, and that nothing of the swarm remains.

`UPDATE_SNAPSHOTS=1` rewrites the stored screens.
"""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace

import pytest
from rich.cells import cell_len
from rich.console import Console
from textual.content import Content

from core.commands.profile import warn_before_stop
from core.model.hangs import Hang, HangState
from core.model.loop import Span, SpanTree
from core.model.program import OpenSpan, ProgramState, RunKind, RunPart, SampledLine, Slowdown
from core.model.text.plain_text import duration
from core.model.toggles import BASELINE, OwnSwitch, pressed
from core.model.traced_cycles import PROGRAM, CycleCause
from core.observe.client.alerts import alerts
from core.observe.recorder.recording import Moment, SessionRecording
from core.observe.recorder.replay import Replay
from tests.support.program import ANALYZE, DIFFERING_TRY, INDICATORS, ORDERS, PROCESS, WMA, FakeProgram, steady
from tests.support.tui.pilot import is_as_stored, settle, utc
from tui import help_program
from tui.app import MonitorApp
from tui.dialogs.help import help_page
from tui.dialogs.new_code import NewCodeDialog
from tui.pages.program import cycle_rows, stage_rows, try_rows
from tui.view import ViewBuilder
from tui.widgets.cycle.selection import CycleSelection
from tui.widgets.cycle.strip import StripPanel
from tui.widgets.program.cycles import PacePanel, SlowestPanel
from tui.widgets.program.labels import label
from tui.widgets.program.run import RunPanel, outside_line
from tui.widgets.program.stages import StageRankingPanel, StagesPanel, ranked_tree

OF_THE_SWARM = re.compile(r"swarm|consensus|\bnodes?\b|leader|venue|gateway|trading|quic\b|preset|\bfaults?\b", re.I)
MINUTE_NS = 60 * 10**9
HANG = Hang(PROGRAM, 13, 0, 106e3, CycleCause.NETWORK, ("bot:Strategy.place_all_orders:109",), 0.114, longest_ms=115.0)


@pytest.fixture(autouse=True)
def _utc():
    with utc():
        yield


def drive(source, body, size=(80, 24), **options) -> None:
    """Run `body(app, press)`, where `press(*keys)` returns the screen after those keys."""

    async def session():
        app = MonitorApp(source, clock_ns=lambda: source.now_ns, tick_s=0.0, **options)
        async with app.run_test(size=size) as pilot:

            async def press(*keys):
                await pilot.press(*keys)
                return await settle(app, pilot)

            await press()
            await body(app, press)

    asyncio.run(session())


def view_of(program: FakeProgram):
    return ViewBuilder().update(program.snapshot(), program.now_ns)


def text_of(rows) -> str:
    return "\n".join("".join(part.text for part in row) for row in rows)


@pytest.mark.slow
@pytest.mark.parametrize("size", [(80, 24), (120, 40)])
def test_every_screen_of_a_candle_bot_is_as_it_was_looked_at(size):
    program = FakeProgram().advance(240)

    async def body(app, press):
        experiment = app._experiments.start(app.live, ("t",), program.now_ns).experiment
        while not experiment.finished:
            program.toggles = experiment.wanted
            experiment.observe(program.advance(1).cycles[-1])
        program.toggles = BASELINE
        app._experiments.end(program.now_ns)
        for mode, key in (("monitor", "1"), ("compare", "2"), ("profile", "5"), ("cycle", "6")):
            text = await press(key)
            assert not OF_THE_SWARM.search(text)
            is_as_stored(f"program-{mode}", size, text)

    drive(program, body, size)


@pytest.mark.slow
def test_backspace_undoes_a_switch_and_asks_before_it_enables_differing_code():
    program = FakeProgram().advance(24)
    program.change(tries=(DIFFERING_TRY,))

    async def body(app, press):
        await press("t", "y")
        await press("t")
        await press("backspace")
        assert isinstance(app.screen, NewCodeDialog)
        assert program.toggles == BASELINE
        await press("y")
        assert program.toggles == pressed(BASELINE, "t")
        await press("backspace")
        assert program.toggles == BASELINE

    drive(program, body)


@pytest.mark.slow
def test_the_keys_and_commands_of_a_swarm_do_nothing():
    program = FakeProgram().advance(24)

    async def body(app, press):
        for key in "b9u34KRCDSf":
            assert key not in app.screen.active_bindings
        assert "does nothing here" in await press("K")
        assert (app.current_mode, len(app.screen_stack), program.toggles) == ("monitor", 1, BASELINE)
        commands = " ".join(f"{each.title} {each.help}" for each in app.get_system_commands(app.screen))
        assert not OF_THE_SWARM.search(commands)
        assert "/bot/freqtrade/strategy/interface.py:1269" in await press("down", "down", "enter")
        assert "Leaving the monitor does not end the program" in await press("escape", "q")

    drive(program, body)


@pytest.mark.slow
def test_a_function_that_has_differed_is_enabled_only_after_a_warning():
    program = FakeProgram().advance(24)
    program.change(tries=(DIFFERING_TRY,))

    async def body(app, press):
        assert "result[17]: 101.25 != 101.5" in await press("t")
        await press("t", "enter")  # neither a second press nor a habitual enter confirms
        assert (program.toggles, len(app.screen_stack)) == (BASELINE, 1)
        assert "a function that has differed decides for real" in await press("t", "y")
        await press("t")
        assert (program.toggles, len(app.screen_stack)) == (BASELINE, 1)
        program.advance(1)
        await press()
        await press("a", "enter")
        assert isinstance(app.screen, NewCodeDialog)
        assert app._experiments.running is None

    drive(program, body)


@pytest.mark.slow
def test_hostile_names_stay_text_in_a_replay(tmp_path):
    names = ("[bold red]x[/] \\[", "quic_coordination", "=SUM(A1)", "注文/処理:計算" * 9, "[@click=app.leave]y")
    tree = SpanTree((Span(names[0]), *(Span(name, names[0], name, name, 1) for name in names[1:])))
    program = FakeProgram(lambda *_: dict.fromkeys(names[1:], 1.0), period_s=0.1, tree=tree)
    program.change(loop=replace(program.status.loop, name=names[0], switches=(OwnSwitch("t", names[4], "[/]", "\\"),)))
    replay = Replay(SessionRecording(program.record(tmp_path, 40).recording_file, read_only=True), 0.0)
    replay.seek(replay.last_ns)

    async def body(app, press):
        for command in app.get_system_commands(app.screen):
            assert not Content.from_markup(command.title).spans
        assert names[0] in await press("5")
        shown = await press("1")
        assert all(name in shown for name in (*names[:3], names[4], "REPLAY"))

    drive(replay, body)
    asyncio.run(replay.close())
    view = view_of(program)
    for rows in (
        stage_rows(view, 70, names[3]),
        cycle_rows(view, 70, view.slowest[0]),
        StagesPanel().rows(view, 70, 9),
    ):
        assert max(map(cell_len, text_of(rows).split("\n"))) <= 70


@pytest.mark.slow
def test_the_near_matches_of_a_wrong_name_are_not_cut_off():
    program = FakeProgram()
    error = f"--span {WMA}x was not found: the module has no such function; did you mean {WMA}?"
    program.change(warnings=(error,), errors=(error,))

    async def body(app, press):
        assert (await press()).count(f"{WMA}?") == 2  # in the banner, and on the page that waits for a cycle
        program.advance(3)
        assert f"{WMA}?" in await press()

    drive(program, body)


def test_help_and_tour_mention_nothing_of_the_swarm():
    loop = FakeProgram().status.loop
    console = Console(width=120)
    with console.capture() as capture:
        console.print(help_page("monitor", help_program.key_groups(loop), loop), str(help_program.TOUR))
    assert "Slowest cycles" in capture.get()
    assert not OF_THE_SWARM.search(capture.get())


def test_a_rare_stage_ranks_first_and_an_overlap_that_was_not_replayed_has_a_bound():
    view = view_of(FakeProgram().advance(120))
    lines = text_of(StageRankingPanel().rows(view, 116, 9)).split("\n")
    assert lines[0].startswith("Largest part: weighted_average, 66% of the cycle.")
    assert re.fullmatch(rf"{WMA} +66% +[\d.]+ ms +8% +1.49× start here", lines[2])
    assert re.search(r"Exchange.fetch .* ≤1.05× worth it$", lines[4])
    unfolded = text_of(StageRankingPanel().rows(replace(view, is_unfolded=True), 116, 9)).split("\n")
    assert re.fullmatch(rf"{WMA} +[\d.]+ ms +– +4\d\d ms +8%", unfolded[2])


def test_a_long_chain_of_callers_is_folded_and_hides_no_large_stage():
    program = FakeProgram()
    for depth in range(20):
        program.grow(Span(f"caller {depth}", f"caller {depth - 1}" if depth else INDICATORS))
    program.grow(Span(WMA, "caller 19"))
    shown = ranked_tree(view_of(program.advance(120)).table, 6)
    assert [(each.span.name, each.span.depth, each.folded) for each in shown] == [
        (PROCESS, 0, 2), (ANALYZE, 1, 0), (INDICATORS, 2, 20), (WMA, 3, 0), (ORDERS, 1, 0), ("untimed", 1, 0),
    ]  # fmt: skip
    assert sum(each.exclusive_share for each in shown) == pytest.approx(1.0)


def test_the_slowest_cycles_outlast_the_snapshot_and_follow_the_switches():
    program, builder = FakeProgram().advance(12), ViewBuilder()
    builder.update(program.snapshot(), program.now_ns)
    program.cycles.clear()
    assert builder.update(program.advance(3).snapshot(), program.now_ns).slowest[0].cycle == 12
    program.toggles = pressed(BASELINE, "t")
    assert [each.cycle for each in builder.update(program.advance(1).snapshot(), program.now_ns).slowest] == [16]


def test_a_record_may_be_shorter_than_its_tree():
    program = FakeProgram().advance(12)
    program.grow(Span("found later", PROCESS))
    program.cycles = [replace(record, tree=program.status.loop.spans) for record in program.cycles]
    view = view_of(program)
    assert "weighted_average" in text_of(SlowestPanel().rows(view, 80, 1))
    assert "weighted_average" in text_of(cycle_rows(view, 80, view.slowest[0]))
    assert all("calls" in text_of(cycle_rows(view, width, view.slowest[0])) for width in range(1, 50))
    assert "It has not run" in text_of(stage_rows(view, 80, "found later"))


@pytest.mark.slow
def test_a_slowdown_is_shown_whole_on_a_small_screen():
    program = FakeProgram().advance(12)
    program.change(slowdowns=(Slowdown("bot:[b]score", 2.0, 62.0, 15, 4_900, 26_000_000, 90_000_000),))

    async def body(app, press):
        assert "! [b]score slowed from 2.00 ms to 62.0 ms; memory grew with it" in await press()

    drive(program, body)
    page = text_of(stage_rows(view_of(program), 200, "bot:[b]score"))
    assert "between cycles 15 and 4,900; memory grew with it (26 MB → 90 MB)." in page


def test_the_page_of_the_untimed_time_says_where_the_samples_put_it():
    program = FakeProgram().advance(12)
    program.change(untimed_note="Samples of the untimed time: 90 % in queue:Queue.get.")
    assert "90 % in queue:Queue.get" in text_of(stage_rows(view_of(program), 80, "untimed"))


def test_the_page_of_a_stage_shows_its_lines_and_the_calls_below_them(tmp_path):
    file = tmp_path / "bot.py"
    file.write_text("import os\ndef score(frame):\n    for row in frame.iterrows():\n        pass\n", encoding="utf-8")
    program = FakeProgram().advance(12)
    program.grow(Span("bot:score", PROCESS, file=str(file), line=2))
    shares = ((3, "pandas.core.frame:DataFrame.iterrows", 0.8), (3, "", 0.05), (4, "", 0.1), (0, "", 0.05))
    program.change(lines=tuple(SampledLine("bot:score", *each) for each in shares))
    lines = [" ".join(line.split()) for line in text_of(stage_rows(view_of(program), 80, "bot:score")).split("\n")]
    assert lines[lines.index("Sampled shares of the own time of score:") + 1 :][:5] == [
        "2 def score(frame):",
        "85% 3 for row in frame.iterrows():",
        "└ 80% in pandas.core.frame:DataFrame.iterrows",
        "10% 4 pass",
        "5% (stretches too short to tell the line)",
    ]


@pytest.mark.parametrize("is_waiting", [False, True])
def test_a_handler_that_computes_for_longer_than_the_cycles_is_the_headline(is_waiting):
    program = FakeProgram().advance(12)
    handler = RunPart(RunKind.HANDLER, "bot:on_fill", 800.0, is_waiting=is_waiting)
    program.change(run=(handler, RunPart(RunKind.CYCLES, "", 150.0), RunPart(RunKind.START_UP, "", 50.0)))
    headline = text_of([outside_line(view_of(program), 80)])
    assert ("Outside the cycles: bot:on_fill, 80% of the run." in headline) is not is_waiting
    assert re.findall(r"\d+%", text_of(RunPanel().rows(view_of(program), 80, 2))) == ["80%", "20%"]


def test_a_stage_that_has_run_for_minutes_is_shown_until_the_program_ends():
    program = FakeProgram().advance(12)
    opened = OpenSpan(PROCESS, program.now_ns - 4 * MINUTE_NS), OpenSpan(WMA, program.now_ns - 3 * MINUTE_NS)
    program.change(open_spans=opened)
    first = text_of(SlowestPanel().rows(view_of(program), 80, 3)).split("\n")[0]
    assert first == "▶ a cycle has been running for 4 min 00 s, 3 min 00 s in weighted_average"
    assert re.search("weighted_average .* ▶ 3 min 00 s", text_of(StagesPanel().rows(view_of(program), 80, 12)))
    assert alerts(program.snapshot(), program.now_ns) == ()
    program.change(state=ProgramState.ENDED, exit_code=-9)
    assert "▶" not in text_of(SlowestPanel().rows(view_of(program), 80, 3))
    (alert,) = alerts(program.snapshot(), program.now_ns + MINUTE_NS)
    assert alert.text == "the program ended by SIGKILL: see /sessions/bot/program.log"


@pytest.mark.parametrize(
    ("cycle_ms", "period_s", "stride", "pattern"),
    [
        (0.01, 2e-5, 100, r"mean 10\.\d µs .* 50,0\d\d cycles/s"),
        (180e3, 200.0, 1, r"mean 3\.0\d min .* every 3\.\d+ min"),
    ],
)
def test_figures_have_a_unit_that_suits_the_loop(cycle_ms, period_s, stride, pattern):
    view = view_of(FakeProgram(steady(cycle_ms), period_s, stride=stride).advance(200))
    assert re.search(pattern, text_of(PacePanel().rows(view, 80, 2)))


@pytest.mark.parametrize(
    ("value_ms", "text"),
    [
        (0.00085, "850 ns"),
        (0.9996, "1.00 ms"),
        (9.996, "10.0 ms"),
        (59_000, "59.0 s"),
        (6e6, "100 min"),
        (9e6, "2.5 h"),
    ],
)
def test_a_duration_has_three_digits(value_ms, text):
    assert duration(value_ms) == text


@pytest.mark.parametrize(
    ("width", "text"),
    [(46, ANALYZE), (45, "…interface:IStrategy.analyze"), (20, "IStrategy.analyze"), (9, "…analyze"), (5, "…ana…")],
)
def test_a_long_name_loses_its_module_before_its_function(width, text):
    assert label(ANALYZE, width) == text


def test_a_try_of_an_overlapping_function_gives_the_total_time_as_a_bound():
    program = FakeProgram().advance(12)
    assert "total time −52.8 %" in text_of(try_rows(view_of(program), 200, WMA))
    program.grow(replace(program.status.loop.spans[ANALYZE], overlaps=True))
    assert re.search("total time −52.8 %.*the change may be smaller", text_of(try_rows(view_of(program), 200, WMA)))


@pytest.mark.slow
def test_a_hang_in_the_first_cycle_is_replayed_above_every_screen(tmp_path):
    program = FakeProgram()
    program.change(hangs=(Hang(PROGRAM, 1, 0, 5_200.0, CycleCause.NETWORK, ("bot:[b]fetch:10",)),))
    recording = SessionRecording(tmp_path / "recording.duckdb")
    recording.append([Moment(program.snapshot(), (), (), ())])

    async def body(app, press):
        for key in "2561":
            assert "cycle 1 has run for 5 s: waiting for the network in [b]fetch (bot, line 10)" in await press(key)

    drive(Replay(recording, 0.0), body)
    recording.close()


@pytest.mark.slow
def test_a_crowded_banner_keeps_the_line_of_a_hang():
    program = FakeProgram().advance(12)
    hang = replace(HANG, state=HangState.UNFINISHED)
    program.change(hangs=(hang,), state=ProgramState.ENDED, exit_code=-2, warnings=("one", "two"))

    async def body(app, press):
        text = await press("1")
        assert "the program was interrupted" in text
        assert "cycle 13 was still unfinished after 1 min 46 s: line 109 of bot (network" in text

    drive(program, body)


@pytest.mark.slow
def test_a_program_with_a_dead_feed_does_not_look_healthy():
    program = FakeProgram().advance(12)
    program.change(hangs=(replace(HANG, cycle=None, is_pause=True),))

    async def body(app, press):
        text = await press("1")
        assert "no cycle for 1 min 46 s" in text.splitlines()[0]
        assert "no cycles now" in text

    drive(program, body)


def test_the_strip_of_cycles_does_not_deny_a_hang():
    program = FakeProgram().advance(12)
    program.change(hangs=(HANG,))
    view = replace(view_of(program), snapshot=replace(program.snapshot(), traced=()))
    assert StripPanel(CycleSelection()).heading(view) == "Cycles: cycle 13 overdue, 1 min 46 s so far"


def test_stopping_a_hung_program_says_how_to_kill_it(capsys):
    status = FakeProgram().status
    warn_before_stop(status, Console())
    assert not capsys.readouterr().out
    warn_before_stop(replace(status, hangs=(HANG,), pid=77), Console())
    printed = capsys.readouterr().out
    assert "(bot, line 109); usually 114 µs, at times 115 ms" in printed
    assert "`kill 77`" in printed
