"""Seeded bugs in starting runs automatically (Argo Events Sensor and backstop).

Each would start an extra run, miss a run, or give a ServiceAccount too many permissions.
"""

from tests.meta.seeded.bug import Bug

TRIGGER, EVENTS, BACKSTOP = "workflows/sensor.py", "workflows/manifests/events.py", "workflows/manifests/backstop.py"
RBAC, ACCESS, SITE = "workflows/manifests/rbac.py", "guards/kube/rbac.py", "workflows/site/keys.py"
UNATTENDED, LOOK, FLAGS = (
    "guards/core/requests/lost_events.py",
    "guards/runner/backstop/lost_events.py",
    "guards/flags.py",
)
T, U, L = (
    "tests/workflows/manifests/test_trigger.py::",
    "tests/guards/core/rollout/test_unattended.py::",
    "tests/guards/runner/test_backstop.py::",
)
F, B = (
    "tests/workflows/manifests/test_filter.py::test_sensor_filter_accepts_only_spec_changes_of_a_labelled_control_plane_that_is_not_being_deleted",
    "tests/workflows/manifests/test_backstop.py::",
)
R, S = (
    "tests/workflows/manifests/test_rbac.py::",
    "tests/workflows/site/test_site.py::test_invalid_config_reports_key_and_reason",
)
NAMING, TRIGGERED = "guards/shared/naming.py", "guards/kube/argo/triggered.py"
AGREE = T + "test_sensor_template_and_python_code_derive_the_same_valid_workflow_name"
LITTLE = R + "test_event_source_sensor_and_backstop_have_minimal_permissions"
LEFT = U + "test_periodic_resync_starts_a_run_only_for_a_recent_change_whose_trigger_event_was_missed"

BUGS = (
    Bug("filter-deletion", TRIGGER, "if new.deletionTimestamp ~= nil then return false end\n", "", F + "[deletion]"),
    Bug("filter-no-label", TRIGGER, "if not cluster(new) then return false end\n", "", F + "[label removed]"),
    Bug("filter-empty-label", TRIGGER, 'return name and name ~= ""', "return name", F + "[created with an empty label]"),
    Bug("filter-replay", TRIGGER, "if old == nil then return true end", "if old == nil then return false end",
        F + "[created, or replayed after a restart]"),
    Bug("filter-late-label", TRIGGER, "if not cluster(old.metadata) then return true end\n", "", F + "[label added]"),
    Bug("filter-status", TRIGGER, "return new.generation ~= old.metadata.generation", "return true", F + "[status changed]"),
    Bug("name-without-uid", TRIGGER, '    "-{{ .Input.body.metadata.uid | trunc 8 }}"\n', "", AGREE),
    Bug("name-ends-in-a-dot", NAMING, '.removesuffix("-").removesuffix(".")', ".removesuffix('-')", AGREE),
    Bug("name-ends-in-a-dot-at-the-sensor", TRIGGER, ' | trimSuffix "." }}', " }}", AGREE),
    Bug("name-is-another-one", NAMING, '.removesuffix("-").removesuffix(".")', ".rstrip('-.')", T + "test_triggered_workflow_name_is_unchanged_from_previous_release"),
    Bug("dots-in-keys", TRIGGER, 'key.replace(".", r"\\.")', "key", T + "test_argo_events_sensor_and_periodic_resync_create_identical_workflows"),
    Bug("postponed-without-a-word", TRIGGERED, ", **metadata}", "}", T + "test_trigger_creates_a_workflow_with_the_labels_and_annotations_that_the_template_defines"),
    Bug("name-of-a-float", TRIGGER, " | int64 }}", " }}", T + "test_large_control_plane_generation_number_appears_as_a_plain_integer_in_the_workflow_name"),
    Bug("arguments-shifted", TRIGGER, "for index, argument in enumerate(TRIGGER_ARGUMENTS)", "for index, argument in enumerate(_ARGUMENT_EVENT_PATHS, 1)",
        T + "test_sensor_fills_each_workflow_argument_from_the_matching_event_field"),
    Bug("argument-of-something-else", TRIGGER, '"tcpGeneration": "body.metadata.generation"',
        '"tcpGeneration": "body.metadata.resourceVersion"', T + "test_sensor_fills_each_workflow_argument_from_the_matching_event_field"),
    Bug("no-catching-up", TRIGGER, 'event_types=["ADD", "UPDATE"]', 'event_types=["UPDATE"]', T + "test_event_source_watches_only_talos_control_planes"),
    Bug("never-again", EVENTS, "at_least_once: Literal[True] = True", "at_least_once: bool = False", T + "test_sensor_retries_failed_workflow_creation"),
    Bug("typos-pass", EVENTS, 'extra="forbid"', 'extra="ignore"', T + "test_argo_events_models_reject_unknown_keys"),
    Bug("bus-last", TRIGGER, 'annotations={SYNC_WAVE: "0"}', 'annotations={SYNC_WAVE: "3"}', T + "test_sync_waves_order_event_bus_then_sensor_then_event_source"),
    Bug("bus-uninvited", TRIGGER, " if jetstream else []", "",
        "tests/workflows/exporter/test_golden.py::test_committed_overlay_matches_a_fresh_export"),
    Bug("two-servers", "workflows/site/sections/installation.py", "if self.replicas == 2:", "if False:", S + "[two buses]"),
    Bug("lost-deleting", UNATTENDED, "if generation.is_deleting:", "if False:", LEFT + "[deleting]"),
    Bug("lost-no-label", UNATTENDED, "if not generation.cluster_name:", "if False:", LEFT + "[no label]"),
    Bug("lost-has-run", UNATTENDED, "if has_run:", "if False:", LEFT + "[has its run]"),
    Bug("lost-old", UNATTENDED, "now - generation.spec_changed_at >= RUN_RETENTION", "False", LEFT + "[a week]"),
    Bug("lost-old-early", UNATTENDED, "now - generation.spec_changed_at >= RUN_RETENTION", "now - generation.spec_changed_at >= RUN_RETENTION / 2",
        LEFT + "[almost a week]"),
    Bug("lost-age-unknown", UNATTENDED, "return StartDecision(RunNeed.UNKNOWN,", "return StartDecision(RunNeed.NOTHING,", LEFT + "[age unknown]"),
    Bug("look-status-counts", "guards/kube/fields.py", 'not get_str(manager, "subresource") and ', "", L + "test_backstop_starts_no_run_if_the_control_plane_is_deleting_unlabelled_or_not_recently_changed[old, only the status is young]"),
    Bug("look-labels-count", "guards/kube/fields.py", ' and "f:spec" in get_dict(manager, "fieldsV1")', "",
        L + "test_backstop_starts_no_run_if_the_control_plane_is_deleting_unlabelled_or_not_recently_changed[old, only others' fields are young]"),
    Bug("look-oldest", "guards/kube/fields.py", "_owns_spec(manager))\n    return max(", "_owns_spec(manager))\n    return min(", L + "test_time_of_the_last_spec_change_is_read_from_the_newest_managed_fields_entry"),
    Bug("look-duplicate-fails", LOOK, "    except Conflict:\n", "    except Malformed:\n", L + "test_periodic_resync_succeeds_if_the_sensor_has_just_created_the_same_workflow"),
    Bug("look-error-is-none", LOOK, "run = read_triggered_run(", "with __import__('contextlib').suppress(KubeError): run = read_triggered_run(",
        L + "test_backstop_command_fails_on_an_api_error_and_names_the_affected_control_plane[look]"),
    Bug("look-stops-at-the-first", LOOK, "yield error_report(f\"{kind}s in {namespace}\", error)\n            return",
        "raise", L + "test_unreadable_namespace_or_control_plane_does_not_block_other_runs"),
    Bug("look-all-is-well", "guards/runner/backstop/__init__.py", "failures[0].exit if failures else Exit.DONE", "Exit.DONE",
        L + "test_unreadable_namespace_or_control_plane_does_not_block_other_runs"),
    Bug("look-silent", LOOK, "    if not generations:\n", "    if False:\n", L + "test_backstop_command_succeeds_with_a_note_if_a_namespace_has_no_control_plane"),
    Bug("flags-of-others", FLAGS, "    if foreign:\n", "    if False:\n", "tests/guards/test_flags.py::test_missing_flag_invalid_value_or_flag_of_another_command_is_a_usage_error"),
    Bug("sensor-reads", ACCESS, 'SENSOR_RULES = (RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("create",)),)',
        'SENSOR_RULES = (RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("create", "list")),)', LITTLE),
    Bug("source-everything", ACCESS, 'VERBS = ("list", "watch")', "VERBS = READ_VERBS", LITTLE),
    Bug("backstop-watches", ACCESS, 'VERBS = ("get", "list")', "VERBS = READ_VERBS", LITTLE),
    Bug("backstop-deletes", ACCESS, '("get", "list")), _GET_TEMPLATE', '("get", "list", "delete")), _GET_TEMPLATE', LITTLE),
    Bug("backstop-shared", RBAC, "namespace, rules, service_account_names=(BACKSTOP_NAME,)", "namespace, rules, service_account_names=(BACKSTOP_NAME, SENSOR_ACCOUNT)",
        R + "test_config_with_remediation_and_two_cluster_namespaces_exports_exactly_the_required_permissions"),
    Bug("backstop-borrowed-account", BACKSTOP, "service_account_name=BACKSTOP_NAME", 'service_account_name="capi-rollout-runner"',
        B + "test_backstop_uses_its_own_service_account"),
    Bug("backstop-blocked", BACKSTOP, '"Replace"', '"Forbid"', B + "test_cron_workflow_replaces_a_hung_pass_and_references_its_template"),
    Bug("backstop-uninvited", SITE, '"continue" if self.events.enabled else "notify"', '"continue"',
        B + "test_default_starts_runs_only_with_events"),
    Bug("backstop-one-namespace", BACKSTOP, '",".join(namespaces)', "namespaces[0]", B + "test_periodic_resync_covers_every_configured_namespace"),
)  # fmt: skip
