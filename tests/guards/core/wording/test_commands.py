"""The commands that the gate prints for the operator, and what each remedy says it can lose."""

import pytest

from guards.core.wording import commands
from guards.shared.messages.remedies import Purpose, Risk
from guards.shared.values import Reference
from tests.support.core.builders import CP, NOON, machine
from tests.support.gate.polls import machine_of, make_poll, pool_of, record

CLUSTER, KUBECTL = "--cluster homelab --cluster-namespace default", "kubectl -n default"
SKIP = f"capi-rollout gate skip {CLUSTER} --replacement w-0"


@pytest.mark.parametrize(("namespace", "flag"), [("", ""), ("argo", ""), ("runs", " -n runs")])
def test_command_names_the_namespace_of_the_runs_unless_it_is_the_default(namespace, flag):
    assert commands.cli(make_poll(workflow_namespace=namespace), "explain") == f"capi-rollout explain {CLUSTER}{flag}"


def test_explain_is_offered_as_an_explanation_that_loses_nothing():
    remedy = commands.explain_remedy(make_poll())
    assert remedy.command == f"capi-rollout explain {CLUSTER}"
    assert (remedy.loss, remedy.purpose) == (Risk.NOTHING, Purpose.EXPLAIN)


@pytest.mark.parametrize(("name", "risk"), [("cp-1", Risk.QUORUM), ("w-1", Risk.DATA)])
def test_override_risks_quorum_for_a_member_and_data_for_a_worker(name, risk):
    poll = make_poll()
    assert commands.override_remedy(poll, machine_of(poll, name), "remove it").loss is risk


def test_repair_begins_by_describing_that_machine():
    poll = make_poll()
    assert (
        commands.repair_remedy(poll, machine_of(poll, "w-1")).command
        == f"{KUBECTL} describe machines.cluster.x-k8s.io w-1"
    )


def test_hold_is_lifted_by_removing_its_annotation():
    assert (
        commands.remove_hold_remedy(make_poll()).command
        == f"{KUBECTL} annotate clusters.cluster.x-k8s.io homelab capi-rollout/hold-"
    )


def test_nudge_annotates_the_pool_with_the_current_time():
    poll = make_poll()
    expected = f"{KUBECTL} annotate machinedeployments.cluster.x-k8s.io w capi-rollout/nudge=$(date +%s) --overwrite"
    assert commands.trigger_reconcile(poll, pool_of(poll, "w")) == expected


def test_object_of_a_provider_is_named_with_its_group():
    assert commands.format_resource(Reference("example.org", "MetalMachine", "w-1")) == "metalmachine.example.org w-1"


def test_creating_workers_during_an_upgrade_adds_to_the_checks_that_are_skipped_already():
    poll = make_poll(w_pool={"skipped_preflight_checks": ("KubeadmVersionSkew",)})
    remedy = commands.skip_upgrade_wait_remedy(poll, pool_of(poll, "w"))
    annotation = "machineset.cluster.x-k8s.io/skip-preflight-checks=KubeadmVersionSkew,ControlPlaneIsStable"
    assert remedy.command.startswith(
        f"{KUBECTL} annotate machinedeployments.cluster.x-k8s.io w {annotation} --overwrite"
    )
    assert remedy.loss is Risk.SAFEGUARDS


def test_removing_the_mark_of_connect_deletes_only_that_key_of_the_secret():
    patch = '{"data":{"default.homelab_connected":null}}'
    expected = f"kubectl -n runs patch secret capi-rollout-kubeconfigs --type merge -p '{patch}'"
    assert commands.unmark_connected(make_poll(workflow_namespace="runs")) == expected


@pytest.mark.parametrize(("stored", "time"), [([record("w")], "11:30"), ([record("cp")], "12:00")])
def test_closing_a_record_quotes_its_stored_time_if_it_has_been_stored(stored, time):
    command = commands.close_replacement(make_poll(records=stored), record("w", removal_started_at=NOON))
    assert command == f"{SKIP} --since 2026-01-01T{time}:00Z"


def test_skipping_hooks_names_the_record_the_machine_and_the_time():
    assert commands.skip_hooks(make_poll(), record("w"), "w-1") == f"{SKIP} --hooks-of w-1 --since 2026-01-01T11:30:00Z"


def test_run_can_be_submitted_without_a_poll():
    command = str(commands.submit_without_a_poll(make_poll(workflow_namespace="runs").parameters, CP))
    assert command == f"capi-rollout submit {CLUSTER} --scope control-plane -n runs"


def test_commands_for_several_machines():
    machines = machine("cp-1", addresses=("10.0.0.1", "10.0.0.9")), machine("cp-2")
    assert commands.talosctl(machines, "etcd status") == "talosctl -n 10.0.0.1,cp-2 etcd status"
    assert commands.describe_machines(make_poll(), *machines).endswith(" cp-1 cp-2")


def test_end_of_a_maintenance_removes_every_mark():
    remedy = commands.end_maintenance_remedy(make_poll(), machine("w-1", skips_remediation=True, paused=True))
    marks = "cluster.x-k8s.io/skip-remediation- cluster.x-k8s.io/paused-"
    assert remedy.command == f"{KUBECTL} annotate machines.cluster.x-k8s.io w-1 {marks}"


def test_finalizers_are_removed_with_a_merge_patch():
    target = Reference("infrastructure.cluster.x-k8s.io", "MetalMachine", "w-1")
    assert commands.drop_finalizers(make_poll(), target) == (
        f"{KUBECTL} patch metalmachine.infrastructure.cluster.x-k8s.io w-1 --type merge "
        """-p '{"metadata":{"finalizers":null}}'"""
    )
