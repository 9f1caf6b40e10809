"""Seeded bugs in reading Cluster API objects: whether a machine is up to date, and which objects may be read to decide
that.
"""

from tests.meta.seeded.bug import Bug

TEMPLATES, REFERENCES, SETS = (
    "guards/kube/capi/templates.py",
    "guards/kube/capi/templates.py",
    "guards/kube/capi/machine_sets.py",
)
ASSEMBLE, MACHINES = "guards/kube/capi/assemble.py", "guards/kube/capi/machines.py"
UPDATES = "guards/kube/capi/updates.py"
FINGERPRINTS = "guards/kube/capi/fingerprints.py"
LISTINGS, KINDS, OBSERVE = (
    "guards/kube/capi/listings.py",
    "guards/kube/capi/control_plane_reader.py",
    "guards/kube/capi/observe.py",
)
ACCESS, PERMISSIONS, SITE = "guards/kube/access.py", "guards/kube/api/permissions.py", "workflows/site/keys.py"
CLIENT, VERSIONS, FIELDS = "guards/kube/api/client.py", "guards/kube/api/resource_versions.py", "guards/kube/fields.py"
RUN, CALLS = "guards/runner/loop.py", "guards/kube/api/calls.py"
STORMS = "tests/guards/simulator/test_storms.py::"
EQUAL = "tests/guards/kube/capi/test_templates.py::test_"
CHOICE = "tests/guards/kube/capi/test_machine_sets.py::test_"
AFTER = "tests/guards/kube/capi/test_machine_sets.py::test_"
GRANTED = "tests/guards/kube/capi/test_observe.py::test_"
NO_KIND = "tests/workflows/site/test_site.py::test_"
UNMET = "tests/guards/kube/capi/test_rows.py::test_"
ADDRESSES = "tests/guards/kube/capi/test_rows.py::test_"
FOLLOWED = "tests/guards/kube/capi/test_observe.py::test_"
OLDER = "tests/guards/kube/api/test_lists.py::test_"

BUGS = (
    Bug("raw-values-typed", FINGERPRINTS, 'if name == "configPatches":', "if False:", EQUAL + "talos_configs_are_compared_like_the_talos_provider_compares_them"),
    Bug("absent-value-untold", FINGERPRINTS, '_canonical_json(patch.get("value"))', '_canonical_json(patch.get("value", ""))', EQUAL + "talos_configs_are_compared_like_the_talos_provider_compares_them"),
    Bug("typed-empty-a-value", FINGERPRINTS, "if not _is_empty(kept):", "if True:", EQUAL + "talos_configs_are_compared_like_the_talos_provider_compares_them"),
    Bug("empty-list-untold", FINGERPRINTS, "if value == [] or (", "if (",
        "tests/guards/kube/capi/test_templates.py::test_empty_list_in_a_talos_config_does_not_count_as_a_change_from_a_missing_list"),
    Bug("empty-list-known", "guards/kube/capi/assemble.py", "(*objects.unknown_template_reasons, *assessment.unknown)", "objects.unknown_template_reasons",
        "tests/guards/kube/capi/test_assemble.py::test_empty_talos_patch_list_makes_it_unknown_whether_the_control_plane_is_up_to_date"),
    Bug("secret-not-compared", TEMPLATES, "if actual.data_secret_name != desired.data_secret_name:", "if False:",
        "tests/guards/kube/capi/test_templates.py::test_changing_one_field_that_triggers_a_rollout_is_reported_as_exactly_one_difference"),
    Bug("group-not-compared", REFERENCES, 'group=get_str(item, *path, "apiGroup") or group', 'group=""',
        "tests/guards/kube/capi/test_templates.py::test_changed_api_group_of_reference_is_a_difference"),
    Bug("reference-version-compared", "guards/shared/values.py", "compare=False", "compare=True",
        "tests/guards/kube/capi/test_templates.py::test_changed_api_version_or_namespace_of_reference_is_not_a_difference"),
    Bug("every-equal-set-current", SETS, "elif current is not None:", "elif False:", CHOICE + "current_machine_set_is_the_one_that_cluster_api_would_choose"),
    Bug("smallest-set-current", SETS, "(-machine_set.replicas, machine_set.created_at", "(machine_set.replicas, machine_set.created_at", CHOICE + "current_machine_set_is_the_one_that_cluster_api_would_choose"),
    Bug("youngest-set-current", SETS, "machine_set.created_at, machine_set.name)", "-machine_set.created_at.timestamp(), machine_set.name)", CHOICE + "current_machine_set_is_the_one_that_cluster_api_would_choose"),
    Bug("rollout-after-at-once", SETS, "machine_set.created_at < after <= now", "machine_set.created_at < after", AFTER + "rollout_after_outdates_older_machine_sets_once_reached"),
    Bug("rollout-after-same-second", SETS, "machine_set.created_at < after <= now", "machine_set.created_at <= after <= now", AFTER + "rollout_after_outdates_older_machine_sets_once_reached"),
    Bug("rollout-after-own-clock", ASSEMBLE, "server_time = taken_at + server_ahead", "server_time = taken_at",
        "tests/guards/kube/capi/test_assemble.py::test_rollout_after_time_is_compared_with_the_api_server_clock"),
    Bug("unlisted-is-gone", LISTINGS, "in needed.items() if key not in rows)", "in needed.items() if False)",
        "tests/guards/kube/capi/test_observe.py::test_outdated_machine_is_detected_even_if_its_config_or_infrastructure_lacks_the_cluster_label"),
    Bug("deleting-compared", "guards/kube/capi/control_plane_reader.py", "if machine.is_control_plane and machine.deleting_since is None:", "if machine.is_control_plane:",
        "tests/guards/kube/capi/test_observe.py::test_infrastructure_of_deleting_machine_is_not_fetched"),
    Bug("not-granted-is-equal", KINDS, "                reasons.append(str(reason))\n", "                str(reason)\n", GRANTED + "poll_reports_a_pools_state_as_unknown_if_rbac_denies_reading_its_infrastructure_machines"),
    Bug("permissions-of-kinds-unasked", KINDS, "        if not denied_verbs:\n", "        if True:\n", GRANTED + "poll_reports_a_pools_state_as_unknown_if_rbac_denies_reading_its_infrastructure_machines"),
    Bug("wanted-kind-unread", "guards/kube/capi/control_plane_reader.py", ".find_source_templates(references)",
        ".find_source_templates(references[1:])", GRANTED + "poll_reports_a_pools_state_as_unknown_if_rbac_denies_reading_its_infrastructure_machines"),
    Bug("denied-for-ever", OBSERVE, "            self._infrastructure_reader.clear_forbidden_errors()\n", "",
        "tests/guards/kube/capi/test_observe.py::test_list_request_denied_by_rbac_is_not_retried_until_the_next_full_refresh"),
    Bug("taken-away-is-77", KINDS, "        except Forbidden as error:", "        except ZeroDivisionError as error:",
        "tests/guards/kube/capi/test_observe.py::test_pool_state_becomes_unknown_if_the_run_loses_rbac_access_to_its_infrastructure_machines"),
    Bug("not-served-is-78", KINDS, "        except NotServed as error:\n            version = sample", "        except ZeroDivisionError as error:\n            version = sample",
        "tests/guards/kube/capi/test_observe.py::test_pool_state_is_unknown_if_its_infrastructure_kind_is_not_installed_and_the_provider_is_named"),
    Bug("anything-is-read", KINDS, "if reason := not_infrastructure_reason(sample.group, sample.kind):", "if reason := None:",
        "tests/guards/kube/capi/test_observe.py::test_poll_does_not_follow_an_infrastructure_ref_that_points_to_another_kind_such_as_a_secret"),
    Bug("infrastructure-version-kept", KINDS, "            kind = self._discover(sample)  # that", "            pass  # that",
        "tests/guards/kube/capi/test_observe.py::test_poll_switches_to_new_api_version_of_infrastructure_kind_when_old_one_is_removed"),
    Bug("any-group", ACCESS, "if not INFRA_GROUP_PATTERN.fullmatch(group):", "if not group:", NO_KIND + "config_fails_to_load_if_its_infrastructure_setting_names_an_unrelated_api_group_or_kind"),
    Bug("group-begins-well", ACCESS, "INFRA_GROUP_PATTERN.fullmatch(group)", "INFRA_GROUP_PATTERN.match(group)", NO_KIND + "config_fails_to_load_if_its_infrastructure_setting_names_an_unrelated_api_group_or_kind"),
    Bug("secrets-granted", ACCESS, ' or kind == "Secret"', "", NO_KIND + "config_fails_to_load_if_its_infrastructure_setting_names_an_unrelated_api_group_or_kind"),
    Bug("template-of-others", "workflows/site/sections/clusters.py", 'if self.templates != f"{self.machines}Template":', "if False:",
        "tests/workflows/site/test_site.py::test_invalid_config_reports_key_and_reason[template of other machines]"),
    Bug("first-kind-granted", SITE, "for provider in cluster.infrastructure]", "for provider in cluster.infrastructure[:1]]",
        "tests/workflows/manifests/test_rbac.py::test_runner_is_granted_access_to_every_infrastructure_kind_of_a_cluster"),
    Bug("every-lease", "guards/kube/rbac.py", '"watch"), leases),', '"watch")),',
        "tests/workflows/manifests/test_rbac.py::test_lease_get_and_update_are_limited_to_configured_cluster_names"),
    Bug("lease-asked-without-name", PERMISSIONS, "named_verbs, name)", "named_verbs)",
        "tests/guards/steps/test_steps.py::test_last_log_line_is_the_status_message"),
    Bug("names-ignored", "guards/kube/rbac.py", "if self.resource_names and name not in self.resource_names:", "if False:",
        "tests/guards/simulator/test_ports.py::test_permission_with_resource_name_applies_only_to_that_name"),
    Bug("review-without-name", "guards/kube/api/client.py", 'attributes["name"] = name', "pass",
        "tests/guards/kube/api/test_reviews.py::test_access_review_request_names_the_resource_and_the_service_account_with_its_groups"),
    Bug("version-of-the-question", LISTINGS, "version = read_api_version(item, kind)", "version = kind.versions[0]", FOLLOWED + "change_of_served_api_version_is_followed_at_next_poll"),
    Bug("get-at-the-old-version", CLIENT, "return self._at_the_served_version(kind, lambda version: self._reader.get(kind, version, namespace, name))",
        "return self._reader.get(kind, self.served_version(kind), namespace, name)", FOLLOWED + "change_of_served_api_version_is_followed_at_next_poll"),
    Bug("in-place-unseen", UPDATES, "if get_annotation(machine, UPDATE_IN_PROGRESS) is not None:", "if False:",
        "tests/guards/kube/capi/test_rows.py::test_in_place_update_is_detected_from_update_in_progress_or_pending_hooks_annotation"),
    Bug("pending-hook-unseen", UPDATES, "return UPDATE_MACHINE in _split_annotation(machine, PENDING_HOOKS)", "return False",
        "tests/guards/kube/capi/test_rows.py::test_in_place_update_is_detected_from_update_in_progress_or_pending_hooks_annotation"),
    Bug("unread-is-down", ASSEMBLE, "reported_health is None and parsed.has_only_legacy_conditions and bool(parsed.node_name)", "False",
        "tests/guards/kube/capi/test_assemble.py::test_readiness_of_a_v1beta2_machine_is_unknown_if_it_has_only_legacy_conditions"),
    Bug("new-machine-unread", ASSEMBLE, " and parsed.has_only_legacy_conditions and bool(parsed.node_name)", " and parsed.has_only_legacy_conditions",
        "tests/guards/kube/capi/test_assemble.py::test_machine_without_a_node_or_without_conditions_has_unknown_readiness"),
    Bug("stands-in-for-ever", ASSEMBLE, "is None and context.is_legacy_capi:", "is None:",
        "tests/guards/kube/capi/test_assemble.py::test_v1beta1_conditions_are_ignored_once_any_machine_has_v1beta2_conditions"),
    Bug("available-is-ready", "guards/kube/capi/machine_health.py", 'healthy, available.status)', "healthy, ready.status)",
        "tests/guards/kube/capi/test_machine_readiness.py::test_machine_is_ready_but_not_available_while_it_waits_for_min_ready_seconds"),
    Bug("min-ready-elsewhere", "guards/kube/capi/rows.py", 'return ("spec", "minReadySeconds")', 'return ("spec", "template", "spec", "minReadySeconds")',
        "tests/guards/kube/capi/test_rows.py::test_min_ready_seconds_and_readiness_gates_are_parsed"),
    Bug("gates-unseen", "guards/kube/capi/assemble.py", "has_readiness_requirements=row.has_readiness_gates or ", "has_readiness_requirements=",
        "tests/guards/kube/capi/test_assemble.py::test_pool_in_the_snapshot_records_its_min_ready_seconds_and_whether_it_has_readiness_gates"),
    Bug("unknown-is-met", MACHINES, "elif requirement.status is not Ready.TRUE:", "elif requirement.status is Ready.FALSE:", UNMET + "required_machine_condition_is_unmet_if_it_is_false_unknown_or_missing"),
    Bug("missing-is-met", MACHINES, '            yield f"{condition_type} is missing"\n', "            pass\n", UNMET + "required_machine_condition_is_unmet_if_it_is_false_unknown_or_missing"),
    Bug("requirement-forgotten", OBSERVE, "parse_machine(machine, version, self.parameters.required_conditions)", "parse_machine(machine, version)",
        "tests/guards/kube/capi/test_observe.py::test_every_machine_is_checked_against_the_required_conditions_parameter"),
    Bug("any-address", "guards/kube/capi/machines.py", "return filter(is_ip, ", "return iter(", ADDRESSES + "only_valid_ip_addresses_and_hostnames_are_kept"),
    Bug("any-host-name", "guards/kube/capi/machines.py", "if _HOST_NAME.fullmatch(name))", "if name)", ADDRESSES + "only_valid_ip_addresses_and_hostnames_are_kept"),
    Bug("every-look-whole", OBSERVE, "is_full_read = not self.polled_kinds", "is_full_read = True",
        "tests/guards/kube/capi/test_observe.py::test_snapshot_is_marked_fully_refreshed_only_when_the_poll_listed_every_kind"),
    Bug("restore-unsaid", OBSERVE, "backup_restore_evidence=self.cluster.went_back()", 'backup_restore_evidence=""',
        "tests/guards/kube/capi/test_observe.py::test_polls_keep_reporting_a_restore_from_backup_after_a_resource_version_has_decreased"),
    Bug("older-list-forgotten", VERSIONS, "            self._record_regression(stale)\n", "",
        OLDER + "client_still_reports_an_earlier_stale_list_response_after_the_server_has_caught_up"),
    Bug("older-object-unseen", VERSIONS, "if int(version) < seen_before[uid]:", "if False:", OLDER + "client_detects_that_an_objects_resource_version_is_lower_than_in_an_earlier_response"),
    Bug("storm-of-reads", CLIENT, "pause = min(self.read_limiter.seconds_until_allowed(), seconds)", "pause = 0.0",
        "tests/guards/kube/test_pace.py::test_constant_changes_cause_at_most_two_reads_per_second"),
    Bug("storm-of-lists", "guards/runner/poller.py", "throttle = min(self.observer.rate_limiter.seconds_until_allowed(), seconds)", "throttle = 0.0",
        STORMS + "test_event_storm_without_progress_causes_at_most_15_requests_a_minute"),
    Bug("milestone-without-worth", RUN, "if poll.run_state.progress.last_progress_by_scope != run_state.progress.last_progress_by_scope:", "if False:",
        STORMS + "test_step_polls_more_often_in_a_flood_of_watch_events_while_the_rollout_makes_progress"),
    Bug("storm-of-watches", CLIENT, "max(self.read_limiter.record_request(), self._watch_limiter.record_request())", "self.read_limiter.record_request()",
        "tests/guards/kube/api/test_watch.py::test_repeatedly_closed_watches_restart_at_most_twice_a_minute"),
    Bug("retry-after-for-one-call", CALLS, "seconds_left = self._back_off_until - self.clock.monotonic()", "seconds_left = 0.0",
        "tests/guards/kube/api/test_reads.py::test_retry_after_also_delays_later_calls"),
    Bug("instant-crashes", FIELDS, "except ValueError, OverflowError:", "except ZeroDivisionError:",
        "tests/guards/kube/test_fields.py::test_reading_a_field_with_a_wrong_type_or_value_raises_malformed_error"),
    Bug("seconds-without-bounds", FIELDS, "if not 0 <= value <= MAX_SECONDS:", "if False:",
        "tests/guards/kube/capi/test_rows.py::test_out_of_range_or_non_integer_min_ready_seconds_is_malformed"),
)  # fmt: skip
