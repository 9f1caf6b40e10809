"""What the adapter expects of version 0.6 of Sidero Labs' provider. The orders are those of its scale.go."""

from datetime import UTC, datetime, timedelta

import pytest

from guards.kube.capi.conditions import Condition
from guards.kube.capi.control_planes.adapter import ControlPlane, ControlPlaneMachine, ControlPlaneState
from guards.kube.capi.control_planes.talos import TALOS
from guards.kube.capi.control_planes.talos_0_6 import TALOS_0_6
from guards.kube.capi.observe import Observer
from guards.parameters import Parameters
from guards.shared.values import Ready, Reference
from guards.simulator import LAB, Simulation, etcd_faults, faults
from guards.simulator.controllers.health_checks import add_health_check

NOW = datetime(2027, 1, 1, tzinfo=UTC)
IN_PROGRESS = "controlplane.cluster.x-k8s.io/remediation-in-progress"


def next_machine(*traits, marked=(), unmarked=()):
    """Return the index of the machine that goes next. The first is the oldest, and `in:NAME` is its failure domain."""
    machines = []
    for index, words in enumerate(map(str.split, traits)):
        false = [name for name in ("HealthCheckSucceeded", "OwnerRemediated") if {"unhealthy", name} & {*words}]
        machine = ControlPlaneMachine(
            name=str(index),
            created_at=NOW + timedelta(hours=index),
            version="old" if "outdated" in words else "new",
            failure_domain="".join(word[3:] for word in words if word.startswith("in:")),
            annotation_keys=frozenset(["cluster.x-k8s.io/delete-machine"] if "annotated" in words else []),
            conditions=dict.fromkeys(false, Condition(Ready.FALSE)),
        )
        machines.append(machine)
    state = ControlPlaneState(version="new", infrastructure=Reference("group", "Template", "metal"))
    plane = ControlPlane("cp", state, machines, NOW, failure_domains=marked, all_failure_domains=(*marked, *unmarked))
    return int(TALOS_0_6.assess(plane).removal_order[0])


RANKS = ["", "outdated", "unhealthy", "outdated unhealthy", "annotated", "outdated annotated"]


@pytest.mark.parametrize("count", range(1, len(RANKS) + 1))
def test_each_group_goes_before_the_older_machines_of_all_lower_groups(count):
    assert next_machine(*RANKS[:count]) == count - 1


@pytest.mark.parametrize("condition", ["HealthCheckSucceeded", "OwnerRemediated"])
def test_one_false_condition_does_not_make_a_machine_unhealthy(condition):
    assert next_machine("outdated", f"outdated {condition}") == 0


@pytest.mark.parametrize(
    ("domains", "expected"),
    [
        pytest.param({"marked": ("a", "b")}, 1, id="the oldest of the fullest domain"),
        pytest.param({"unmarked": ("a", "b")}, 1, id="all domains count if none is marked"),
        pytest.param({"marked": ("b",), "unmarked": ("a",)}, 0, id="a machine outside the marked domains"),
        pytest.param({}, 0, id="the oldest without domains"),
    ],
)
def test_failure_domains_decide_within_a_group(domains, expected):
    assert next_machine("outdated in:a", "outdated in:b", "outdated in:b", **domains) == expected


def test_only_0_5_stops_comparing_machines_without_its_template():
    assert "does not exist" in TALOS.why_reconcile_may_end_early(None, "uid")
    assert TALOS_0_6.why_reconcile_may_end_early(None, "uid") == ""
    assert "not owned" in TALOS_0_6.why_reconcile_may_end_early({"metadata": {"name": "metal"}}, "uid")


def held_commit():
    world = Simulation(timings=LAB, enforce=True, provider_line="0.6")
    world.change_pool_spec("homelab-cp", config="2")
    world.advance(60)
    return world


def poll(world, **options):
    return Observer(world, world, Parameters.model_validate({"clusterName": "homelab"}), **options).poll()


def test_the_gates_own_rejection_is_no_error_of_the_provider():
    world = held_commit()
    assert "Failed to remove machine homelab-cp-1" in world.control_plane.status["resized"]
    assert poll(world).pools[0].blocked_reason == ""


@pytest.mark.parametrize("cause", ["graceful leave: timeout", "ValidatingAdmissionPolicy 'theirs' denied request"])
def test_any_other_failure_to_remove_a_member_is_reported(cause):
    world = held_commit()
    world.control_plane.status["resized"] = f"Failed to remove machine homelab-cp-1 from etcd: {cause}"
    world.touch(world.control_plane)
    assert cause in poll(world).pools[0].blocked_reason


def test_up_to_date_conditions_name_the_outdated_machines_for_a_reader_without_talos_configs():
    world = held_commit()
    world.machine("homelab-cp-2").template = world.control_plane.template
    world.trigger_reconcile("homelab-cp")
    world.advance(5)
    outdated = [machine.name for machine in poll(world, reads_configs=False).machines if machine.outdated_reasons]
    assert outdated == ["homelab-cp-1", "homelab-cp-3"]


def checked(**options):
    world = Simulation(timings=LAB, provider_line="0.6", **options)
    add_health_check(world, "cp", {"cluster.x-k8s.io/control-plane": ""}, 120)
    return world


def due(world):
    return [machine.name for machine in poll(world).machines if machine.is_remediation_due]


def test_without_the_gate_the_provider_replaces_a_dead_member():
    world = checked()
    faults.cut_power(world, "homelab-cp-2")
    world.advance(900)
    assert [member.machine.name for member in world.etcd.voters] == ["homelab-cp-1", "homelab-cp-3", "homelab-cp-4"]
    assert IN_PROGRESS not in world.control_plane.annotations


def test_a_held_remediation_is_due_at_every_poll_whatever_the_reason_of_its_condition():
    world, reasons = checked(enforce=True), set()
    faults.cut_power(world, "homelab-cp-2")
    world.advance(120)
    assert due(world) == []
    world.advance(120)
    for _ in range(80):
        world.advance(1)
        reasons.add(world.machine("homelab-cp-2").conditions["OwnerRemediated"].reason)
        assert due(world) == ["homelab-cp-2"]
    assert reasons == {"InternalError", "RemediationDeferred"}


def test_a_due_machine_goes_before_one_that_is_annotated_for_deletion():
    world = checked(enforce=True)
    faults.annotate_machine(world, "homelab-cp-3", "cluster.x-k8s.io/delete-machine")
    faults.cut_power(world, "homelab-cp-2")
    world.advance(240)
    assert poll(world).pools[0].removal_order == ("homelab-cp-2", "homelab-cp-3", "homelab-cp-1")


def test_a_marked_machine_is_not_due_if_the_provider_refuses_it():
    world = checked(enforce=True)
    faults.not_ready(world, "homelab-cp-2")
    etcd_faults.stop_etcd(world, "homelab-cp-3")
    world.advance(600)
    assert world.machine("homelab-cp-2").conditions["OwnerRemediated"].reason == "CannotBeRemediated"
    assert due(world) == []


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        ('{"machine":"homelab-cp-2","timestamp":"2027-01-01T00:00:00Z","retryCount":0}', ["homelab-cp-2"]),
        pytest.param('{"machine":"homelab-cp-1"}', [], id="a machine that is not marked"),
        ("homelab-cp-2", []),
        ('["homelab-cp-2"]', []),
        ('{"machine":["homelab-cp-2"]}', []),
        ("", []),
    ],
)
def test_only_the_providers_record_of_a_marked_machine_counts(value, expected):
    world = checked(enforce=True)
    faults.cut_power(world, "homelab-cp-2")
    world.advance(240)
    world.control_plane.annotations[IN_PROGRESS] = value
    world.touch(world.control_plane)
    assert due(world) == expected
