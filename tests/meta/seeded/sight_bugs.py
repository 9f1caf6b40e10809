"""Seeded bugs in handling API outages, clock jumps, overlapping control-plane replacements, etcd members and the run
state stored in the Lease.
"""

from tests.meta.seeded.bug import Bug

SIGHT, CLOCKS, HANDOVER = (
    "guards/core/rollout/tracking/connectivity.py",
    "guards/core/rollout/tracking/clock_skew.py",
    "guards/core/rollout/tracking/handover.py",
)
MEMBERS, DECIDE, DONE, FOLD = (
    "guards/core/remediation/members.py",
    "guards/core/rollout/decide.py",
    "guards/core/rollout/tracking/completion.py",
    "guards/core/rollout/advance.py",
)
LASTING, KEPT, LEASE, TENURE = (
    "guards/core/checkpoint.py",
    "guards/kube/lease/annotations.py",
    "guards/kube/lease/lock.py",
    "guards/runner/session.py",
)
PREFLIGHT, PROOF, LADDER = (
    "guards/core/rollout/preflight.py",
    "guards/core/remediation/objections.py",
    "guards/core/remediation/ladder.py",
)
REMEDIATION, LEDGER, ACT = (
    "guards/core/remediation/advice.py",
    "guards/core/lease_state.py",
    "guards/runner/remediator.py",
)
OUT, J, P = (
    "tests/guards/core/rollout/test_the_end_of_an_outage.py::",
    "tests/guards/core/test_clock_jumps.py::",
    "tests/guards/core/rollout/test_handover_pairs.py::",
)
M, N = (
    "tests/guards/core/remediation/test_quorum_counts_members.py::",
    "tests/guards/core/rollout/test_incomplete_rollouts.py::",
)
K, L = "tests/guards/kube/lease/test_annotations.py::", "tests/guards/kube/lease/test_takeover.py::"
A, R = (
    "tests/guards/runner/remediation/test_last_words_and_old_acts.py::",
    "tests/guards/runner/remediation/test_refused_reboots.py::",
)
E, B = (
    "tests/guards/runner/remediation/test_evidence_never_gathered.py::",
    "tests/guards/runner/remediation/test_reboot_proof_and_clocks.py::",
)
C, S = (
    "tests/guards/runner/remediation/test_clock_jumps_and_acts.py::",
    "tests/guards/core/remediation/test_silence_that_counts.py::",
)
W = "tests/guards/core/remediation/test_neighbours_at_the_look_of_an_act.py::"
ODD = "tests/guards/kube/lease/test_malformed.py::"

BUGS = (
    # outages
    Bug("o-window-for-ever", SIGHT, "over = now - sight.since >= SIGHT_PERIOD", "over = False",
        OUT + "test_machines_count_as_down_if_their_status_is_still_stale_a_minute_after_the_outage_ends"),
    Bug("o-window-ends-at-once", SIGHT, "over = now - sight.since >= SIGHT_PERIOD", "over = True",
        OUT + "test_run_survives_machines_recovering_from_an_outage_in_any_order"),
    Bug("o-window-begins-again", SIGHT, "outage_since=memory.outage_since or now, sight=None", "outage_since=now, sight=None",
        OUT + "test_workload_api_outage_times_out_after_ten_minutes_despite_a_brief_recovery"),
    Bug("o-new-uid-excused", SIGHT, "return machine.created_at <= memory.good_at and machine.uid not in", "return machine.uid not in",
        OUT + "test_machine_recreated_under_the_same_name_during_an_api_outage_counts_against_the_budget"),
    Bug("o-restart-excuses-all", SIGHT, " and machine.uid not in memory.unavailable", "",
        OUT + "test_pod_restarted_during_an_outage_remembers_which_machines_were_down"),
    Bug("o-failed-made-well", SIGHT, "        elif memory.outage_since is None:\n            yield machine.uid, counts_as_ready",
        "        elif False:\n            yield machine.uid, counts_as_ready",
        OUT + "test_machine_whose_status_was_unknown_before_an_api_outage_still_counts_as_down_during_it"),
    Bug("o-ends-in-full-sight", DECIDE, " and is_unreachable(poll.snapshot):", ":",
        OUT + "test_step_survives_an_overlong_outage_if_the_workload_api_is_back_by_its_next_poll"),
    Bug("o-kept-is-seen", "guards/core/poll.py", "return machine.ready is Ready.TRUE and not is_hidden(machine)", "return machine.ready is Ready.TRUE",
        OUT + "test_step_does_not_complete_while_the_status_of_one_of_its_machines_is_out_of_date"),
    Bug("o-unread-is-down", SIGHT, "return any(m.unread for m in snapshot.machines) or (", "return (",
        N + "test_run_times_out_if_machine_conditions_stay_unreadable_for_ten_minutes"),
    # clocks
    Bug("c-jumps-unseen", CLOCKS, "> LARGEST_SKEW:", "> timedelta(days=999):",
        J + "test_clock_that_keeps_jumping_for_ten_minutes_fails_the_run_with_code_4"),
    Bug("c-ages-of-the-new-clock", "guards/core/poll.py", "    if poll.memory.ages_since is not None:\n", "    if False:\n",
        J + "test_clock_jump_does_not_shorten_how_long_two_control_plane_machines_may_be_down_together"),
    Bug("c-calm-at-once", CLOCKS, "over = calm.lasted(poll.now, CALM_LOOKS, CALM_PERIOD)", "over = True",
        J + "test_clock_counts_as_jumping_until_a_minute_passes_without_a_jump"),
    Bug("c-whole-gap-counts", LASTING, "min(max(gap, timedelta(0)), LONGEST_GAP)", "gap",
        J + "test_run_timers_advance_by_at_most_five_minutes_while_no_pod_is_running"),
    # handover pairs
    Bug("p-commit-ends-it", HANDOVER, "return bool(machine.node) and not", "return bool(machine.node) and not machine.outdated and not",
        P + "test_new_commit_does_not_reset_the_grace_period_for_two_control_plane_machines_being_down"),
    Bug("p-any-pair", HANDOVER, "(known.deleting, known.starting) != (pair[0].uid, pair[1].uid)", "known.deleting != pair[0].uid",
        P + "test_only_the_new_control_plane_machine_may_be_not_ready_while_an_old_one_is_being_deleted"),
    Bug("p-grace-since-first-sight", HANDOVER, "since = poll.now - age(deleting.deleting_since, poll)", "since = poll.now",
        P + "test_run_fails_if_a_deleting_and_a_starting_control_plane_machine_overlap_for_too_long"),
    # etcd members
    Bug("m-any-peer", MEMBERS, "    if not own_hosts or foreign:\n", "    if False:\n", M + "test_remediation_is_forbidden_if_the_addresses_of_two_etcd_members_are_swapped"),
    Bug("m-any-name", MEMBERS, "    if not any(same_host(name, member.hostname) for name in names[machine.uid]):\n", "    if False:\n",
        M + "test_remediation_is_forbidden_if_a_control_plane_machine_has_no_host_name"),
    Bug("m-shared-name", MEMBERS, "doubts = [*_shared_names(machines, names)]", "doubts: list[str] = []", M + "test_remediation_is_forbidden_if_two_etcd_members_and_their_nodes_share_one_name"),
    # incomplete rollouts
    Bug("n-available-ignored", "guards/core/poll.py", "machine.scope is not Scope.WORKERS or machine.available is Ready.TRUE", "True",
        N + "test_waiting_for_min_ready_seconds_does_not_time_out"),
    Bug("n-old-lists", DECIDE, "    if not snapshot.whole:\n", "    if False:\n", N + "test_success_is_reported_only_after_relisting_every_resource_kind"),
    Bug("n-update-in-place", "guards/core/rollout/tracking/completion.py", "AFTER_UPDATE if scope in poll.memory.updated else None", "None",
        N + "test_run_waits_ninety_seconds_after_an_in_place_update_before_completing"),
    Bug("n-min-ready-is-a-stall", "guards/core/rollout/tracking/stall.py", "poll.progress_timeout(scope) + settles", "poll.progress_timeout(scope)",
        N + "test_waiting_for_min_ready_seconds_does_not_time_out"),
    Bug("n-last-machine-unhealthy", PREFLIGHT, "<= counts.allowed and counts.unexplained_slots", "< 0 and counts.unexplained_slots",
        N + "test_preflight_does_not_treat_a_rollout_as_complete_while_its_last_machine_is_being_replaced"),
    Bug("n-unknown-is-done", DONE, "    if pool.unknown:\n        reasons", "    if False:\n        reasons",
        N + "test_rollout_is_never_reported_as_complete_while_a_machine_or_pool_state_is_uncertain"),
    # remediation actions
    Bug("a-unasked-is-unreachable", LADDER, "return isinstance(answer, Unanswered) and answer.why is NoAnswer.UNREACHABLE",
        "return isinstance(answer, Unanswered) and answer.why in (NoAnswer.UNREACHABLE, NoAnswer.NOT_ASKED)",
        S + "test_machine_that_was_not_queried_is_not_remediated"),
    Bug("a-address-lost", PROOF, "    if not case.machine.addresses:\n", "    if False:\n",
        E + "test_stuck_machine_is_not_remediated_if_it_loses_its_ip_address_right_after_being_queried"),
    Bug("a-unasked-time-counts", REMEDIATION, "before = memory.silent_since if unbroken or memory.asked_at is None else {}", "before = memory.silent_since",
        S + "test_unreachable_timer_restarts_after_long_gap_between_queries"),
    Bug("a-silence-of-all", REMEDIATION, "\n        and _others_answer(machine, answers)", "",
        S + "test_time_in_which_all_machines_were_unreachable_does_not_count_against_the_stuck_machine"),
    Bug("a-heard-by-others", REMEDIATION, "machine.kubelet_silent\n        and ", "",
        S + "test_machine_whose_kubelet_still_reports_does_not_count_as_unreachable"),
    Bug("a-only-its-own-scope", PROOF, "is BudgetScope.CLUSTER else poll.up_to(scope)", "is BudgetScope.CLUSTER else (scope,)",
        "tests/guards/core/remediation/test_neighbours_at_the_look_of_an_act.py::test_down_control_plane_machine_always_blocks_remediating_a_worker"),
    Bug("a-full-disk", "guards/kube/capi/machines.py", "node.status is Ready.TRUE:", "condition(item, where, \"NodeHealthy\").status is Ready.TRUE:",
        "tests/guards/kube/capi/test_machine_signs.py::test_machine_is_not_remediated_if_its_node_is_ready_but_has_a_problem_such_as_disk_pressure"),
    Bug("a-own-node-by-reference", PROOF, "any(same_host(ours, name) for name in called)", "same_host(ours, case.machine.node)",
        "tests/guards/core/remediation/test_own_node_without_a_reference.py::test_run_does_not_remediate_the_machine_that_hosts_its_own_pod_even_if_the_node_ref_is_missing"),
    Bug("a-set-clock-proves", REMEDIATION, "min(booted, asked_at - own.up_for) >= since and own.up_for < act.at - before",
        "booted >= since", B + "test_machine_whose_clock_was_set_forward_is_not_mistaken_for_having_rebooted"),
    Bug("a-any-boot-proves", REMEDIATION, "isinstance(own, Answer) and is_itself(machine, own, poll.snapshot.machines)", "isinstance(own, Answer)",
        B + "test_machine_does_not_count_as_rebooted_if_a_different_host_answers_at_its_address"),
    Bug("a-refused-for-ever", LADDER, "if len(refused) >= REFUSALS:", "if False:", R + "test_refused_reboot_is_tried_three_times_ten_minutes_apart"),
    Bug("a-refused-at-once", PROOF, "if case.poll.now < again:", "if False:", R + "test_refused_reboot_is_tried_three_times_ten_minutes_apart"),
    Bug("a-refusal-costs-budget", LEDGER, "counted = (act for act in ledger.acts if not act.given_back)", "counted = (act for act in ledger.acts)",
        R + "test_reboot_that_talos_refused_does_not_count_against_max_remediations"),
    Bug("a-updating-is-fine", PROOF, "updating = [m for m in everybody if m.updating]", "updating: list[Machine] = []",
        W + "test_stuck_machine_is_not_remediated_while_it_is_updating_deleting_paused_or_unreadable"),
    Bug("a-frozen-computer", "guards/core/remediation/invariants.py", "max(now - oldest, now + server_ahead - oldest - snapshot.server_ahead)", "(now - oldest)",
        C + "test_forward_jump_of_the_api_server_clock_makes_polled_data_too_old_for_remediation"),
    # the Lease
    Bug("k-no-limit", KEPT, "if _size(found) > LIMIT and ledger.progress is not None:", "if False:", K + "test_lease_state_fits_size_limit_for_any_cluster_size"),
    Bug("k-field-forgotten", "guards/core/run_state.py", "outage_since: datetime | None = lasting(default=None)", "outage_since: datetime | None = passing(default=None)",
        OUT + "test_outage_timeout_keeps_counting_across_pod_restarts"),
    Bug("k-odd-instants", KEPT, "    for odd in _odd_instants(found, json.loads(text)):\n", "    for odd in ():\n",
        ODD + "test_error_for_an_invalid_lease_annotation_gives_its_name_and_a_repair_command"),
    Bug("k-two-reboots", KEPT, "        if counted.count((act.uid, act.action)) > 1:\n", "        if False:\n",
        ODD + "test_lease_is_malformed_if_it_lists_both_a_completed_and_a_pending_reboot_for_one_machine"),
    Bug("k-stolen-is-waited-for", LEASE, "        if self._was_ours(self.found):\n", "        if False:\n",
        L + "test_run_that_lost_its_lease_does_not_reacquire_it_after_the_new_holder_ends"),
    Bug("k-made-anew", LEASE, "if lease is None and first_pod:", "if lease is None:", L + "test_restarted_pod_does_not_recreate_the_runs_lease_after_it_was_deleted"),
    Bug("k-outcome-once", TENURE, "            if self._clock.now() >= until:\n", "            if True:\n", A + "test_writing_the_runs_result_to_the_lease_is_retried_until_it_succeeds"),
    Bug("k-act-forgotten-at-once", TENURE, "if one.lasted(poll.now, GONE_LOOKS, GONE_PERIOD)]", "]",
        A + "test_record_of_a_reboot_or_delete_is_kept_if_the_machine_disappears_only_briefly"),
    Bug("h-hand-over-ends-out-of-sight", "guards/core/rollout/tracking/handover.py", "return memory.outage_since is not None or any(", "return any(",
        "tests/guards/core/rollout/test_handover_pairs.py::test_workload_api_outage_while_two_control_plane_replacements_overlap_does_not_fail_the_run"),
    Bug("h-hand-over-for-ever", "guards/core/rollout/tracking/handover.py", "return memory.outage_since is not None or any(", "return True or any(",
        "tests/guards/core/rollout/test_handover_pairs.py::test_machine_that_failed_before_an_api_outage_still_counts_as_down_during_the_outage"),
)  # fmt: skip
