"""End-to-end parsing from API objects to a Snapshot, covering every field of a machine, a pool and the Cluster."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from guards.core.model import ClusterFacts, Machine, MachineHealthCheck, MachineSet, Pool, Strategy
from guards.kube.capi.assemble import ParsedObjects, assemble_snapshot
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.health_checks import parse_health_check
from guards.kube.capi.machines import parse_machine
from guards.kube.capi.rows import parse_control_plane, parse_deployment, parse_machine_set
from guards.kube.capi.templates import template_fingerprint
from guards.parameters import Scope, parse_required_conditions
from guards.shared.values import Ready, Reference
from tests.support.kube.wire import (
    cluster,
    conditions,
    control_plane,
    control_plane_machine,
    deployment,
    machine,
    machine_set,
    owned_by,
    template,
)

NOW = datetime(2026, 1, 1, 12, 0, tzinfo=UTC)
CREATED = datetime(2026, 1, 1, 10, 0, tzinfo=UTC)
LATER = "2026-01-01T11:00:00Z"
PAUSED = {"cluster.x-k8s.io/paused": ""}
FIRST = {"cluster.x-k8s.io/delete-machine": ""}
BOTH = pytest.mark.parametrize("version", ["v1beta2", "v1beta1"])


def rows(version: str, *machines: dict[str, Any], **more: Any) -> ParsedObjects:
    empty = ParsedObjects(
        cluster=parse_cluster(cluster(version), version),
        control_plane=parse_control_plane(control_plane()),
        deployments=(parse_deployment(deployment(version), version),),
        machine_sets=(parse_machine_set(machine_set(version), version),),
        machines=tuple(parse_machine(one, version, parse_required_conditions("Settled")) for one in machines),
        talos_config_hashes={},
        source_templates={},
    )
    return replace(empty, **more)


def dying(version: str) -> dict[str, Any]:
    """Return a deleting worker Machine with non-default values in its status and annotations."""
    seen = {
        "Ready": ("False", "NotReady"),
        "NodeReady": ("Unknown", "NodeReadyUnknown"),
        "NodeHealthy": ("Unknown", "NodeHealthyUnknown"),
        "Available": ("False", "NotReady"),
        "Deleting": ("True", "DrainingNode"),
        "OwnerRemediated": ("False", ""),
    }
    wire = machine(version, seen=seen, deletionTimestamp=LATER, annotations=PAUSED | FIRST)
    wire["status"]["addresses"] = [
        {"type": "Hostname", "address": "w-1"},
        {"type": "ExternalIP", "address": "203.0.113.1"},
        {"type": "InternalIP", "address": "10.0.0.1"},
    ]
    return wire


@BOTH
def test_all_fields_of_a_machine_are_parsed_into_the_snapshot(version: str) -> None:
    (parsed,) = assemble_snapshot(rows(version, dying(version)), NOW).machines
    assert (parsed.teardown.reason, parsed.infrastructure_ref.name) == ("DrainingNode", "w-1-metal")
    assert (parsed,) == (
        Machine(
            name="w-1",
            uid="uid-w-1",
            scope=Scope.WORKERS,
            pool="homelab-workers",
            orphan_reason="",
            created_at=CREATED,
            deleting_since=datetime(2026, 1, 1, 11, 0, tzinfo=UTC),
            deletion_message="DrainingNode",
            ready_status=Ready.FALSE,
            bootstrap_config_name="w-1-config",
            ready_reason="NotReady",
            ready_since=CREATED,
            is_status_stale=False,
            has_only_legacy_conditions=False,
            is_connection_down=False,
            available_status=Ready.FALSE,
            node_name="node-w-1",
            infrastructure_ready=True,
            outdated_reasons=(),
            in_place_update_message="",
            unmet_condition_messages=("Settled is missing",),
            paused=True,
            resource_version="10",
            addresses=("10.0.0.1", "203.0.113.1"),
            hostnames=("w-1",),
            is_kubelet_unresponsive=True,
            was_never_available=True,
            was_node_never_ready=True,
            teardown=parsed.teardown,
            infrastructure_ref=parsed.infrastructure_ref,
            node_ready_since=CREATED,
            remediation_requested_at=CREATED,
            remediation_blocked_reasons=(
                "it carries the annotation cluster.x-k8s.io/delete-machine",
                "its condition OwnerRemediated is False: a MachineHealthCheck is remediating it",
            ),
            version="v1.35.0",
            has_delete_annotation=True,
            machine_set_uid="uid-set-1",
        ),
    )


@BOTH
def test_snapshot_keeps_the_condition_message_that_says_which_node_a_machine_is_waiting_for(version: str) -> None:
    wire = control_plane_machine(version)
    del wire["status"]["nodeRef"]
    where = wire["status"] if version == "v1beta2" else wire["status"]["v1beta2"]
    where["conditions"] = conditions(NodeHealthy=("Unknown", "NodeDoesNotExist"))
    where["conditions"][0]["message"] = "waits for 10.0.0.1"
    (found,) = assemble_snapshot(rows(version, wire), NOW).machines
    assert (found.scope, found.pool, found.orphan_reason) == (Scope.CONTROL_PLANE, "homelab-cp", "")
    assert (found.node_name, found.waiting_for_node_message) == ("", "waits for 10.0.0.1")


@BOTH
def test_all_fields_of_the_control_plane_and_worker_pools_are_parsed_into_the_snapshot(version: str) -> None:
    md, cp = deployment(version), control_plane(replicas=5)
    for wire in (md, cp):
        wire["metadata"] |= {"deletionTimestamp": LATER, "annotations": PAUSED, "generation": 7}
    md["metadata"]["annotations"] = PAUSED | {"machineset.cluster.x-k8s.io/skip-preflight-checks": "One, Two"}
    if version == "v1beta2":
        md["spec"]["deletion"] = {"order": "Oldest"}
    else:
        md["spec"]["strategy"]["rollingUpdate"]["deletePolicy"] = "Oldest"
    cp["status"]["conditions"] = conditions(EtcdClusterHealthy=("False", "Unhealthy"))
    found = rows(version, deployments=(parse_deployment(md, version),), control_plane=parse_control_plane(cp))
    common: dict[str, Any] = {"generation": 7, "deleting": True, "unfinished_reasons": (), "unknown_state_reasons": ()}
    common |= {"min_ready_duration": timedelta(0), "has_readiness_requirements": False, "version": "v1.35.0"}
    assert assemble_snapshot(found, NOW).pools == (
        Pool(
            kind="TalosControlPlane",
            name="homelab-cp",
            uid="uid-homelab-cp",
            scope=Scope.CONTROL_PLANE,
            replicas=5,
            strategy=Strategy("RollingUpdate", 0, None),
            paused_object_names=("TalosControlPlane homelab-cp",),
            health_problems=("EtcdClusterHealthy is False: Unhealthy",),
            etcd_unhealthy_since=CREATED,
            provider="talos",
            api_version="v1alpha3",
            backs_off=False,
            **common,
        ),
        Pool(
            kind="MachineDeployment",
            name="homelab-workers",
            uid="uid-homelab-workers",
            scope=Scope.WORKERS,
            replicas=3,
            strategy=Strategy("RollingUpdate", 0, 1),
            paused_object_names=("MachineDeployment homelab-workers",),
            deletion_order="Oldest",
            skipped_preflight_checks=("One", "Two"),
            machine_sets=(
                MachineSet("set-1", "uid-set-1", generation=1, replicas=3, is_outdated=False, ready_replicas=0),
            ),
            template_fingerprint=template_fingerprint(
                parse_deployment(deployment("v1beta2"), "v1beta2").template, None
            ),
            **common,
        ),
    )


@BOTH
def test_parser_fills_every_cluster_field_from_both_v1beta1_and_v1beta2_objects(version: str) -> None:
    wire = cluster(version)
    wire["metadata"] |= {"deletionTimestamp": LATER, "annotations": {**PAUSED, "capi-rollout/hold": "x"}}
    where = wire["status"] if version == "v1beta2" else wire["status"]["v1beta2"]
    where["conditions"][0]["message"] = "probed"
    where["controlPlane"] = {"desiredReplicas": 3, "upToDateReplicas": 1}
    assert parse_cluster(wire, version) == ClusterFacts(
        name="homelab",
        namespace="default",
        uid="uid-homelab",
        paused=True,
        deleting=True,
        rollout_annotations={"capi-rollout/hold": "x"},
        control_plane_ref=Reference("controlplane.cluster.x-k8s.io", "TalosControlPlane", "homelab-cp"),
        control_plane_initialized=True,
        remote_connection_status=Ready.TRUE,
        remote_connection_message="probed",
        remote_connection_since=CREATED,
        control_plane_replicas=3,
        control_plane_updated_count=1,
    )


def test_snapshot_lists_health_checks_with_selected_machines() -> None:
    check = {"metadata": {"name": "all"}, "spec": {"clusterName": "homelab", "selector": {}}}
    found = rows("v1beta2", machine(), health_checks=(parse_health_check(check, "v1beta2"),))
    assert assemble_snapshot(found, NOW).machine_health_checks == (
        MachineHealthCheck("all", timedelta(minutes=10), ("w-1",)),
    )


def strange(**changes: Any) -> str:
    wire = machine()
    wire["metadata"]["ownerReferences"] = changes.pop("owners", [])
    wire["spec"] |= changes
    (found,) = assemble_snapshot(rows("v1beta2", wire), NOW).machines
    assert found.pool == ""
    return found.orphan_reason


def test_snapshot_states_why_an_orphaned_machine_belongs_to_no_pool() -> None:
    owner = {"apiVersion": "x", "kind": "KubeadmControlPlane", "name": "x", "uid": "x", "controller": True}
    assert strange() == "has no owner"
    assert "KubeadmControlPlane" in strange(owners=[owner])
    assert "Cluster other" in strange(clusterName="other")
    assert "Cluster (none)" in strange(clusterName="")


def test_a_control_plane_machine_without_a_version_is_outdated() -> None:
    wire = control_plane_machine()
    del wire["spec"]["version"]
    assert assemble_snapshot(rows("v1beta2", wire), NOW).machines[0].outdated_reasons == (
        "version absent, wanted v1.35.0",
    )


def test_snapshot_sorts_machines_and_pools_by_name() -> None:
    """Check that a snapshot sorts machines and pools by name, because the API server's list order is not meaningful."""
    deployments, sets, machines = [], [], []
    for name, kubernetes in (("b", "v1.34.0"), ("a", "v1.35.0")):
        deployments.append(deployment())
        deployments[-1]["metadata"] |= {"name": f"md-{name}", "uid": f"uid-md-{name}"}
        sets.append(machine_set(name=f"set-{name}", template=template(kubernetes)))
        sets[-1]["metadata"]["ownerReferences"] = owned_by("MachineDeployment", f"md-{name}")
        machines.append(machine(name=f"w-{name}"))
        machines[-1]["metadata"]["ownerReferences"] = owned_by("MachineSet", f"set-{name}")
    found = rows(
        "v1beta2",
        *machines,
        deployments=tuple(parse_deployment(one, "v1beta2") for one in deployments),
        machine_sets=tuple(parse_machine_set(one, "v1beta2") for one in sets),
    )
    seen = assemble_snapshot(found, NOW)
    assert [(pool.name, bool(pool.unfinished_reasons)) for pool in seen.pools] == [
        ("homelab-cp", False),
        ("md-a", False),
        ("md-b", True),
    ]
    assert [(each.name, each.pool, each.outdated_reasons) for each in seen.machines] == [
        ("w-a", "md-a", ()),
        ("w-b", "md-b", ("version v1.34.0, wanted v1.35.0",)),
    ]


def test_machines_without_conditions_do_not_trigger_the_note_that_cluster_api_is_old() -> None:
    """Check that the note about an old Cluster API version appears only if Machines have legacy conditions."""
    bare = machine("v1beta1", seen={})
    bare["status"]["conditions"] = []
    assert assemble_snapshot(rows("v1beta1"), NOW).notes == assemble_snapshot(rows("v1beta1", bare), NOW).notes == ()
