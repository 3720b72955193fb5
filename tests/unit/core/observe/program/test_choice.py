import pytest

from core.observe.program.choice import Chooser
from core.observe.program.messages import Candidate, Candidates


def row(name, seconds, calls, *above, is_own=True, drives=""):
    return Candidate(name, is_own, int(seconds * 1e9), int(seconds * 1e9), calls, above, drives)


def chosen(chooser, now_s, *rows, process=1):
    chooser.take(process, Candidates(rows, int(now_s * 1e9)), now_s)
    chooser.decide(now_s + 0.2)
    return chooser.current and chooser.current.row.name


@pytest.mark.parametrize(
    "other",
    [
        row("main", 2, 0),
        row("stage", 0.99, 9, "step"),
        row("job", 1.1, 40),
        row("heartbeat", 0.1, 2),
        row("dispatch", 2, 10, is_own=False),
        row("main@3", 1.01, 10, drives="step"),
        row("reconnect@3", 600, 3),
    ],
    ids=lambda other: other.name,
)
def test_the_outermost_repeating_work_is_chosen(other):
    chooser = Chooser()
    assert chosen(chooser, 1, other, row("step", 1, 10)) == "step"
    assert [each.name for each in chooser.listed()] == ["step", other.name]


def test_an_enclosing_loop_is_awaited_briefly_and_takes_over_once_it_repeats():
    chooser = Chooser()
    steps = ((1, 0), (5, 0), (9, 2))
    names = [chosen(chooser, s, row("main@3", s, passes), row("a", s, 9 * s, "main@3")) for s, passes in steps]
    assert names == [None, "a", "main@3"]


@pytest.mark.parametrize("is_job_seen_first", [False, True])
def test_a_loop_that_polls_a_scheduler_is_preferred_to_the_pool_jobs_that_it_starts(is_job_seen_first):
    chooser = Chooser()
    if is_job_seen_first:
        assert chosen(chooser, 1, row("job", 0.2, 8)) == "job"
    assert chosen(chooser, 5, row("main@3", 1, 100), row("tick", 0.95, 5, "main@3"), row("job", 1, 40)) == "main@3"


def test_lighter_work_takes_over_only_after_a_silence_as_long_as_the_earlier_work():
    chooser = Chooser()
    for second in range(1, 11):
        chosen(chooser, second, row("load", second, 9 * second))
    assert [chosen(chooser, s, row("step", s / 100, s)) for s in (12, 18, 20)] == ["load", "load", "step"]


def test_a_restarted_process_keeps_the_choice_and_the_users_choice_stays():
    chooser = Chooser("a")
    assert chosen(chooser, 1, row("step", 9, 9), row("a", 1, 9, "step")) == "a"
    chooser.close(1)
    assert chosen(chooser, 99, row("step", 9, 9), row("a", 1, 9, "step"), process=2) == "a"
    assert chooser.current.process == 2
