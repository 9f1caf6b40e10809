"""Seeded bugs in handling API outages, clock jumps, overlapping control-plane replacements, etcd members and the run
state stored in the Lease.
"""

from tests.meta.seeded.bug import Bug

DECIDE = "guards/core/rollout/decide.py"
DONE = "guards/core/rollout/tracking/completion.py"
PROOF = "guards/core/remediation/proof.py"
SILENCE = "guards/core/remediation/silence.py"
OUT = "tests/guards/core/rollout/tracking/test_the_end_of_an_outage.py::"
N = "tests/guards/core/rollout/test_incomplete_rollouts.py::"
B = "tests/guards/runner/remediation/test_reboot_proof_and_clocks.py::"
S = "tests/guards/core/remediation/test_silence_that_counts.py::"

BUGS = (
    # outages
    Bug("o-ends-in-full-sight", "guards/core/rollout/visibility.py", " and is_cluster_unreachable(poll.snapshot):", ":",
        "tests/guards/core/rollout/tracking/test_the_end_of_an_outage.py::test_step_survives_an_overlong_outage_if_the_workload_api_is_back_by_its_next_poll"),
    # clocks
    # handover pairs
    # etcd members
    # incomplete rollouts
    Bug("n-old-lists", DECIDE, "    if not snapshot.is_full_read:\n", "    if False:\n", N + "test_success_is_reported_only_after_relisting_every_resource_kind"),
    Bug("n-update-in-place", "guards/core/rollout/tracking/completion.py", "UPDATE_SETTLE_TIME if scope in poll.run_state.updates.in_place_update_scopes else None", "None",
        N + "test_run_waits_ninety_seconds_after_an_in_place_update_before_completing"),
    Bug("n-min-ready-is-a-stall", "guards/core/rollout/tracking/progress.py", "poll.progress_timeout(scope) + settle_time", "poll.progress_timeout(scope)",
        N + "test_waiting_for_min_ready_seconds_does_not_time_out"),
    Bug("n-last-machine-unhealthy", "guards/core/rollout/preflight.py", "<= counts.max_unavailable\n        and counts.unexcused_missing_count", "< 0\n        and counts.unexcused_missing_count",
        N + "test_preflight_does_not_treat_a_rollout_as_complete_while_its_last_machine_is_being_replaced"),
    Bug("n-unknown-is-done", DONE, "    if pool.unknown_state_reasons:\n        reasons", "    if False:\n        reasons",
        N + "test_rollout_is_never_reported_as_complete_while_a_machine_or_pool_state_is_uncertain"),
    # remediation actions
    Bug("a-unasked-time-counts", SILENCE, "now - run_state.failures.talos_queried_at > _MAX_QUERY_GAP", "False",
        S + "test_unreachable_timer_restarts_after_long_gap_between_queries"),
    Bug("a-silence-of-all", SILENCE, "\n        and _others_answer(machine, answers)", "",
        S + "test_time_in_which_all_machines_were_unreachable_does_not_count_against_the_stuck_machine"),
    Bug("a-heard-by-others", SILENCE, "machine.is_kubelet_unresponsive\n        and ", "",
        S + "test_machine_whose_kubelet_still_reports_does_not_count_as_unreachable"),
    Bug("a-full-disk", "guards/kube/capi/machine_health.py", "node_ready.status is Ready.TRUE:", "get_condition(machine, conditions_path, \"NodeHealthy\").status is Ready.TRUE:",
        "tests/guards/kube/capi/test_machine_signs.py::test_machine_is_not_remediated_if_its_node_is_ready_but_has_a_problem_such_as_disk_pressure"),
    Bug("a-set-clock-proves", PROOF, "boot_time_shows_it and uptime_shows_it",
        "boot_time_shows_it", B + "test_machine_whose_clock_was_set_forward_is_not_mistaken_for_having_rebooted"),
    Bug("a-any-boot-proves", PROOF, "isinstance(answer, TalosAnswer) and is_answer_from(machine, answer, poll.snapshot.machines)", "isinstance(answer, TalosAnswer)",
        B + "test_machine_does_not_count_as_rebooted_if_a_different_host_answers_at_its_address"),
    # the Lease
)  # fmt: skip
