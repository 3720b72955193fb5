"""The swarms that CI runs with real processes, each with what virtual time cannot show.

Each takes up to a minute of CPU time, so a new one replaces an old one. The real monitor and its kill switch are in the
stage `pythons`.
"""

REAL_SWARMS = (
    # SIGKILL ends a process at any instruction, and a new process takes over its files and locks.
    "tests/integration/swarm/test_swarm.py::"
    "test_whatever_is_killed_comes_back_in_both_modes_and_no_order_is_lost_or_doubled[real]",
    # A signal reaches a real process group.
    "tests/integration/swarm/test_swarm.py::test_ctrl_c_of_run_leaves_no_process",
    # The system closes a killed owner's pipe.
    "tests/integration/swarm/test_swarm.py::test_killed_owner_takes_its_swarm_along",
    # Keys must not pass to other processes through the environment or a fork.
    "tests/integration/swarm/test_other_venue.py::test_keys_stay_with_the_gateway[binance]",
    # A real compiler fills an empty kernel cache.
    "tests/integration/swarm/test_cold_start.py::test_trading_does_not_wait_for_the_compiler",
    # Computing takes time, and the evidence comes from /proc.
    "tests/integration/swarm/test_slow_cycles.py::test_planted_stalls_get_their_cause_process_and_place[leader-kinds0]",
    # pyinstrument samples real processes at the same time.
    "tests/integration/swarm/test_profile.py::"
    "test_a_planted_cost_is_the_largest_work_of_its_stage_and_the_stages_are_screen_1s[gateway]",
    # Traces have real durations, and other programs read them over HTTP. The file's tests share one swarm.
    "tests/integration/swarm/test_observability.py",
    # Only real processes ask the system for priorities and buffers.
    "tests/integration/install/test_refused_tuning.py::test_a_swarm_trades_and_no_process_fails",
    # Only real processes sync files and read /proc.
    "tests/integration/install/test_without_linux.py::test_a_swarm_trades_and_syncs_fully[/proc/cpuinfo]",
    # A terminal hangs up.
    "tests/integration/tui/test_lost_monitor.py::"
    "test_a_demonstration_is_slow_without_its_window_unless_it_was_left_on_purpose",
    # A browser enforces the rules of access.
    "tests/integration/tui/test_serve_access.py::test_only_the_printed_url_shows_and_controls_the_swarm",
    # Reports need real durations, and the nodes' pages blocking HTTP.
    "tests/released/test_outputs.py::test_results_and_http_responses_keep_their_fields[session]",
    # The pages and the status of a live market have further fields.
    "tests/released/test_outputs.py::test_results_and_http_responses_keep_their_fields[live]",
)
"""Node ids of tests, or of whole files."""
