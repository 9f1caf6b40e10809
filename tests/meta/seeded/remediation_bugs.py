"""Seeded bugs in remediation, the Lease and the Talos client: each would reboot or delete a machine that must be left
alone.
"""

from tests.meta.seeded.bug import Bug

REMEDIATION = "guards/core/remediation/decide.py"
PREFLIGHT = "guards/core/rollout/preflight.py"
RUN_STATUS = "guards/kube/argo/run_status.py"
L, F = "tests/guards/runner/remediation/test_ladder.py::", "tests/guards/runner/remediation/test_fence.py::"

BUGS = (
    Bug(
        "q-prefix-is-a-name",
        "guards/core/evidence.py",
        "return name == other or",
        "return name.startswith(other) or",
        "tests/guards/core/remediation/test_quorum.py::test_host_names_match_ignoring_case_and_an_omitted_domain",
    ),
    Bug(
        "b-one-more",
        REMEDIATION,
        "len(done) >= allowed",
        "len(done) > allowed",
        L + "test_exhausted_remediation_budget_also_blocks_later_runs",
    ),
    Bug(
        "p-any-boot-time",
        "guards/core/remediation/proof.py",
        "return boot_time_shows_it and uptime_shows_it",
        "return True",
        "tests/guards/runner/remediation/test_ladder.py::test_reboot_request_is_repeated_only_if_talos_refused_it",
    ),
    Bug(
        "s-no-act-restarts-the-clock",
        "guards/core/remediation/decide.py",
        "ready_changed_at, *remediated_at)",
        "ready_changed_at)",
        "tests/guards/core/remediation/test_rungs.py::test_time_that_a_machine_has_been_stuck_is_counted_from_its_latest_state_change_or_remediation",
    ),
    Bug(
        "f-phase-ignored",
        RUN_STATUS,
        'if phase != "Running" or shutdown:',
        "if shutdown:",
        F + "test_pod_that_outlives_its_workflow_or_step_does_not_remediate",
    ),
    Bug(
        "a-act-after-the-open-one",
        REMEDIATION,
        "    if pending is not None:\n",
        "    if False:\n",
        "tests/guards/core/remediation/test_rungs.py::test_reboot_or_delete_with_unconfirmed_result_blocks_further_remediation",
    ),
    Bug(
        "n-last-run",
        "guards/core/rollout/rules/last_run.py",
        "if last is not None and not poll.parameters.acknowledges:",
        "if False:",
        L + "test_exhausted_remediation_budget_also_blocks_later_runs",
    ),
    Bug(
        "n-fence",
        PREFLIGHT,
        '[Finding("fence", holder)] if holder else []',
        "[]",
        F + "test_run_never_takes_over_the_lease_from_a_holder_that_may_still_be_running",
    ),
    Bug(
        "n-health-check",
        "guards/core/rollout/rules/requirements.py",
        "timeout is not None and timeout < stuck_after",
        "False",
        "tests/guards/core/rollout/test_preflight.py::test_preflight_refuses_a_run_if_a_machine_health_check_would_preempt_the_runs_own_remediation",
    ),
    Bug(
        "n-stuck-after",
        "guards/core/rollout/rules/requirements.py",
        "stuck_after >= limit",
        "False",
        "tests/guards/core/rollout/test_preflight.py::test_stuck_after_must_be_shorter_than_the_timeout_when_remediation_is_enabled",
    ),
    Bug(
        "t-stopped",
        "guards/talos/client.py",
        "if self._stop.is_set():",
        "if False:",
        "tests/guards/talos/test_reboot.py::test_reboot_is_not_sent_after_the_step_was_told_to_shut_down",
    ),
)
