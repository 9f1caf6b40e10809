"""Assembling parsed objects into a Snapshot: verifying owners and detecting outdated machines."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from guards.core.model import Snapshot
from guards.core.notifications.backstop.stop_notices import machine_spec
from guards.kube.capi.assemble import MachineBuilder, ParsedObjects, assemble_snapshot
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.machines import parse_machine
from guards.kube.capi.rows import (
    parse_control_plane,
    parse_deployment,
    parse_infrastructure_machine,
    parse_machine_set,
    parse_talos_config,
)
from guards.parameters import parse_required_conditions
from tests.support.kube.wire import (
    before_the_upgrade,
    cluster,
    control_plane,
    control_plane_machine,
    deployment,
    infrastructure_machine,
    machine,
    machine_set,
    owned_by,
    talos_config,
    template,
)

NOW = datetime(2026, 1, 1, 12, 0, tzinfo=UTC)
BOTH = pytest.mark.parametrize("version", ["v1beta2", "v1beta1"])


def cp_machine(**more: Any) -> dict[str, Any]:
    wire = control_plane_machine()
    wire["spec"].update(more)
    return wire


def rows(
    *machines: dict[str, Any],
    sets: tuple[dict[str, Any], ...] = (machine_set(),),
    md: dict[str, Any] | None = None,
    infra: dict[str, Any] | None = None,
    config: dict[str, Any] | None = None,
) -> ParsedObjects:
    return ParsedObjects(
        cluster=parse_cluster(cluster(), "v1beta2"),
        control_plane=parse_control_plane(control_plane()),
        deployments=(parse_deployment(md or deployment(), "v1beta2"),),
        machine_sets=tuple(parse_machine_set(one, "v1beta2") for one in sets),
        machines=tuple(parse_machine(one, "v1beta2") for one in machines),
        talos_config_hashes=dict([parse_talos_config(config or talos_config("cp-1-config"), "v1alpha3")]),
        source_templates=dict(
            [parse_infrastructure_machine(infra or infrastructure_machine("cp-1-metal"), "v1alpha3")]
        ),
    )


def only(found: ParsedObjects) -> Any:
    return assemble_snapshot(found, NOW).machines[0]


@pytest.mark.parametrize(
    "owners", [[], owned_by("TalosControlPlane", "other"), owned_by("KubeadmControlPlane", "homelab-cp")]
)
def test_machine_with_control_plane_label_but_no_matching_owner_is_orphaned(owners: list[dict[str, Any]]) -> None:
    wire = cp_machine()
    wire["metadata"]["ownerReferences"] = owners
    found = only(rows(wire))
    assert found.pool == ""
    assert found.orphan_reason
    assert found.scope == "control-plane"


def test_machine_in_set_of_unknown_deployment_is_orphaned() -> None:
    foreign = machine_set()
    foreign["metadata"]["ownerReferences"] = owned_by("MachineDeployment", "other")
    assert only(rows(machine(), sets=(foreign,))).orphan_reason


def test_machine_whose_spec_names_another_cluster_belongs_to_no_pool() -> None:
    assert "other" in only(rows(cp_machine(clusterName="other"))).orphan_reason


def test_outdated_reason_names_version_template_or_config_difference() -> None:
    assert only(rows(cp_machine())).outdated_reasons == ()
    assert only(rows(cp_machine(version="v1.34.0"))).outdated_reasons == ("version v1.34.0, wanted v1.35.0",)
    older = infrastructure_machine("cp-1-metal", template="metal-0")
    (why,) = only(rows(cp_machine(), infra=older)).outdated_reasons
    assert "metal-0, wanted" in why
    changed = only(
        rows(cp_machine(), config=talos_config("cp-1-config", configPatches=[{"op": "remove"}]))
    ).outdated_reasons
    assert len(changed) == 1
    assert changed[0].startswith("controlPlaneConfig.configPatches ")


def test_machine_is_outdated_if_its_template_has_the_same_name_but_another_kind_or_group() -> None:
    machine_of = infrastructure_machine("cp-1-metal")
    for kind in ("DevMachineTemplate.infrastructure.cluster.x-k8s.io", "MetalMachineTemplate.infrastructure.other"):
        machine_of["metadata"]["annotations"]["cluster.x-k8s.io/cloned-from-groupkind"] = kind
        (why,) = only(rows(cp_machine(), infra=machine_of)).outdated_reasons
        assert why.startswith(f"infrastructure {kind.split('.')[0]}")
        assert why.count("metal-1") == 2


def test_machine_counts_as_up_to_date_if_its_infrastructure_machine_does_not_name_its_template_kind() -> None:
    machine_of = infrastructure_machine("cp-1-metal", template="metal-0")
    del machine_of["metadata"]["annotations"]["cluster.x-k8s.io/cloned-from-groupkind"]
    assert only(rows(cp_machine(), infra=machine_of)).outdated_reasons == ()


def test_empty_talos_patch_list_makes_it_unknown_whether_the_control_plane_is_up_to_date() -> None:
    """Check that an empty patch list is flagged: the Talos provider would replace machines forever, although this
    project's comparison finds none outdated.
    """
    bare = {"generateType": "controlplane"}
    wire = control_plane()
    wire["spec"]["controlPlaneConfig"]["controlplane"] = {**bare, "strategicPatches": []}
    config = {**talos_config("cp-1-config"), "spec": bare}
    found = assemble_snapshot(replace(rows(cp_machine(), config=config), control_plane=parse_control_plane(wire)), NOW)
    assert found.machines[0].outdated_reasons == ()
    (note,) = found.notes
    assert "homelab-cp: controlPlaneConfig.strategicPatches" in note
    (unknown,) = found.pools[0].unknown_state_reasons
    assert "controlPlaneConfig.strategicPatches" in unknown


def test_control_plane_state_is_unknown_if_its_infrastructure_machines_cannot_be_read() -> None:
    found = assemble_snapshot(
        replace(rows(cp_machine(), machine()), unknown_template_reasons=("devmachines cannot be read",)), NOW
    )
    assert [pool.unknown_state_reasons for pool in found.pools] == [("devmachines cannot be read",), ()]


def test_missing_talos_config_and_infrastructure_machine_do_not_make_a_machine_outdated() -> None:
    found = replace(rows(cp_machine()), talos_config_hashes={}, source_templates={})
    assert only(found).outdated_reasons == ()


@pytest.mark.parametrize("change", [{"version": "v1.36.0"}, {"config": "workers-2"}])
def test_worker_is_outdated_when_machine_set_template_differs_from_deployment(change: dict[str, str]) -> None:
    newer = deployment(template=template(**change))
    found = assemble_snapshot(rows(machine(), md=newer), NOW)
    assert found.machines[0].outdated_reasons
    assert any("no MachineSet" in why for why in found.pools[1].unfinished_reasons)


@pytest.mark.parametrize("replicas", [0, 1])
def test_pool_is_unfinished_while_old_machine_set_has_replicas(replicas: int) -> None:
    older = machine_set(name="set-0", template=template("v1.34.0"), replicas=0)
    older["status"]["replicas"] = replicas
    found = assemble_snapshot(rows(machine(), sets=(machine_set(), older)), NOW).pools[1]
    assert ["MachineSet set-0" in why for why in found.unfinished_reasons] == [True] * replicas


def test_machine_is_built_again_if_only_the_objects_around_it_change() -> None:
    first = rows(cp_machine(), machine())
    newer = rows(md=deployment(template=template("v1.99.0")), config=talos_config("cp-1-config", patches=["other"]))
    changes = [
        {"deployments": newer.deployments},
        {"talos_config_hashes": newer.talos_config_hashes},
        {"machine_sets": ()},
        {"control_plane": replace(first.control_plane, uid="recreated")},
        {"cluster": replace(first.cluster, name="other")},
        {"machines": first.machines[:1]},
    ]
    builder = MachineBuilder()
    for change in changes:
        before = assemble_snapshot(first, NOW, builder=builder).machines
        changed = replace(first, **change)
        after = assemble_snapshot(changed, NOW, builder=builder).machines
        assert before != after == assemble_snapshot(changed, NOW).machines, change


def test_rollout_after_time_is_compared_with_the_api_server_clock() -> None:
    """Check that `rollout.after` is compared with the API server's time, because the controllers use their own clock
    and the run's clock ignores clock adjustments.
    """
    md = deployment()
    md["spec"]["rollout"]["after"] = "2026-01-01T12:30:00Z"
    found = rows(machine(), md=md)
    assert not assemble_snapshot(found, NOW).machines[0].outdated_reasons
    ahead = assemble_snapshot(found, NOW, timedelta(minutes=30))
    assert ahead.machines[0].outdated_reasons
    assert (ahead.taken_at, ahead.server_clock_offset) == (NOW, timedelta(minutes=30))


def test_only_what_new_workers_are_made_from_is_their_spec() -> None:
    def spec_of(md: dict[str, Any]) -> object:
        snapshot = assemble_snapshot(rows(machine(), md=md), NOW)
        return machine_spec(snapshot, snapshot.pools[1])

    md = deployment()
    md["spec"]["replicas"] = 7
    md["spec"]["rollout"]["after"] = "2027-01-01T00:00:00Z"
    md["spec"]["template"]["metadata"] = {"labels": {"rack": "b"}}
    md["spec"]["template"]["spec"] |= {"minReadySeconds": 99, "deletion": {"nodeDrainTimeoutSeconds": 99}}
    assert spec_of(md) == spec_of(deployment())
    md["spec"]["template"]["spec"]["infrastructureRef"]["name"] = "other"
    assert spec_of(md) != spec_of(deployment())


def test_if_two_machine_sets_have_the_same_template_only_one_counts_as_up_to_date() -> None:
    mine, theirs = machine(name="w-1"), machine(name="w-2")
    theirs["metadata"]["ownerReferences"] = owned_by("MachineSet", "set-2")
    found = assemble_snapshot(
        rows(mine, theirs, sets=(machine_set(replicas=2), machine_set(name="set-2", replicas=1))), NOW
    )
    assert [bool(each.outdated_reasons) for each in found.machines] == [False, True]


def test_pool_in_the_snapshot_records_its_min_ready_seconds_and_whether_it_has_readiness_gates() -> None:
    md = deployment()
    md["spec"]["template"]["spec"]["minReadySeconds"] = 600
    plain, waiting = assemble_snapshot(rows(), NOW).pools[1], assemble_snapshot(rows(md=md), NOW).pools[1]
    assert plain.min_ready_duration == timedelta(0)
    assert plain.has_readiness_requirements is False
    assert waiting.min_ready_duration == timedelta(minutes=10)
    assert waiting.has_readiness_requirements is True
    md["spec"]["template"]["spec"] |= {"minReadySeconds": 0, "readinessGates": [{"conditionType": "Settled"}]}
    assert assemble_snapshot(rows(md=md), NOW).pools[1].has_readiness_requirements
    assert assemble_snapshot(rows(), NOW).pools[0].has_readiness_requirements is False


def test_snapshot_records_which_machine_set_of_a_machine_deployment_is_paused() -> None:
    paused = machine_set()
    paused["metadata"]["annotations"] = {"cluster.x-k8s.io/paused": ""}
    assert assemble_snapshot(rows(machine(), sets=(paused,)), NOW).pools[1].paused_object_names == ("MachineSet set-1",)


def test_deployment_of_another_cluster_is_not_a_pool() -> None:
    pools = assemble_snapshot(rows(machine(), md=deployment(clusterName="other")), NOW).pools
    assert [pool.kind for pool in pools] == ["TalosControlPlane"]


# conditions of before and after an upgrade of Cluster API


def fleet(*wires: dict[str, Any], version: str) -> Snapshot:
    found = replace(rows(), machines=tuple(parse_machine(wire, version) for wire in wires))
    return assemble_snapshot(found, NOW)


def test_legacy_conditions_are_used_when_no_machine_has_v1beta2_conditions() -> None:
    found = fleet(before_the_upgrade(machine("v1beta1")), machine("v1beta1", "w-2", seen={}), version="v1beta1")
    only_old = found.machines[0]
    assert only_old.ready_status == "True"
    assert only_old.available_status == "True"
    assert only_old.has_only_legacy_conditions is False
    assert any("before 1.9" in note for note in found.notes)


def test_v1beta1_conditions_are_ignored_once_any_machine_has_v1beta2_conditions() -> None:
    found = fleet(before_the_upgrade(machine("v1beta1")), machine("v1beta1", "w-2"), version="v1beta1")
    only_old, new = found.machines
    assert only_old.ready_status == "Unknown"
    assert only_old.available_status == "Unknown"
    assert only_old.has_only_legacy_conditions is True
    assert not only_old.is_status_stale
    assert new.ready_status == "True"
    assert new.has_only_legacy_conditions is False
    assert found.notes == ()


def test_readiness_of_a_v1beta2_machine_is_unknown_if_it_has_only_legacy_conditions() -> None:
    (found,) = fleet(before_the_upgrade(machine("v1beta2")), version="v1beta2").machines
    assert found.ready_status == "Unknown"
    assert found.has_only_legacy_conditions is True


@BOTH
def test_machine_without_a_node_or_without_conditions_has_unknown_readiness(
    version: str,
) -> None:
    no_node = before_the_upgrade(machine(version, "w-1"))
    del no_node["status"]["nodeRef"]
    bare = machine(version, "w-2", seen={})
    bare["status"].pop("deprecated", None)
    if version == "v1beta1":
        bare["status"]["conditions"] = []
    found = fleet(no_node, bare, machine(version, "w-3"), version=version).machines
    assert [(each.ready_status, each.has_only_legacy_conditions) for each in found[:2]] == [("Unknown", False)] * 2


@BOTH
def test_snapshot_records_a_machines_in_place_update_its_addresses_and_its_unmet_conditions(version: str) -> None:
    wire = machine(version, annotations={"in-place-updates.internal.cluster.x-k8s.io/update-in-progress": ""})
    wire["status"]["addresses"] = [
        {"type": "Hostname", "address": "w-1"},
        {"type": "InternalIP", "address": "10.0.0.1"},
    ]
    found = assemble_snapshot(
        replace(rows(), machines=(parse_machine(wire, version, parse_required_conditions("Settled")),)), NOW
    ).machines[0]
    assert "update-in-progress" in found.in_place_update_message
    assert (found.hostnames, found.addresses, found.unmet_condition_messages) == (
        ("w-1",),
        ("10.0.0.1",),
        ("Settled is missing",),
    )


@pytest.mark.parametrize(
    ("holder", "key", "moves"),
    [
        ("current", "receive-machines-from-machinesets", True),
        ("superseded", "receive-machines-from-machinesets", False),
        ("first", "move-machines-to-machineset", False),
    ],
)
def test_a_set_moves_its_machines_only_if_the_current_set_expects_them(holder: str, key: str, moves: bool) -> None:
    """The other annotations can be left from an earlier commit: Cluster API drops them in the write that deletes."""
    sets = {name: machine_set(name=name, template=template(config=name)) for name in ("first", "superseded")}
    sets["current"] = machine_set(name="current")
    value = "superseded" if holder == "first" else "other,first"
    sets[holder]["metadata"]["annotations"] = {f"in-place-updates.internal.cluster.x-k8s.io/{key}": value}
    found = {
        each.name: each
        for pool in assemble_snapshot(rows(sets=tuple(sets.values())), NOW).pools
        for each in pool.machine_sets
    }
    assert found["first"].is_outdated is True
    assert found["current"].is_outdated is False
    assert found["first"].updates_in_place == moves
