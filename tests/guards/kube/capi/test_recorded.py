"""Objects recorded from real controllers (`scripts/cluster record`): the ground truth of the parsers."""

import pytest

from ci.cluster.record import KEPT, VERSION
from guards.core.gate.machines.outdated import outdated_machines_in
from guards.core.poll import Poll
from guards.core.rollout.rules.counts import count_budgets
from guards.core.run_state import RunState
from guards.kube.capi import rows
from guards.parameters import Parameters, Scope
from tests.support.kube.recorded import (
    CONFIGS,
    CONTROL_PLANES,
    DEVICES,
    FOLDER,
    READERS,
    RECORDINGS,
    make_poll,
    read,
    seen,
    taken_at,
)

MOMENTS = [(lab, moment) for lab, recording in RECORDINGS.items() for moment in recording["moments"]]
EACH = pytest.mark.parametrize(("lab", "moment"), MOMENTS)
VERSIONS = ("v1beta2", "v1beta1")


@pytest.mark.parametrize("lab", RECORDINGS)
def test_fixtures_recorded_from_real_clusters_name_the_component_versions_and_span_several_moments(lab: str) -> None:
    about = RECORDINGS[lab]["recorded"]
    assert about["versions"].keys() == {"kubernetes", "cluster-api", "cabpt", "cacppt"}
    assert len({taken_at(lab, moment) for moment in RECORDINGS[lab]["moments"]}) > 1


@pytest.mark.parametrize("lab", RECORDINGS)
def test_a_recording_is_small_and_holds_no_secret(lab: str) -> None:
    text = (FOLDER / f"{lab}.json").read_text()
    assert len(text) < 200_000
    assert not any(word in text for word in ("BEGIN ", "LS0tLS1", "talosconfig:", '"Secret"'))
    for item in RECORDINGS[lab]["objects"].get(CONFIGS, {}).values():
        assert "status" not in item
        assert "data" not in item["spec"]


@pytest.mark.parametrize("plural", READERS)
@EACH
def test_object_from_a_real_cluster_parses_to_the_same_result_in_v1beta1_and_v1beta2(
    lab: str, moment: str, plural: str
) -> None:
    new, old = (read(lab, moment, plural, version) for version in VERSIONS)
    assert new
    assert new == old


@EACH
def test_recordings_in_v1beta1_and_v1beta2_give_the_same_snapshot(lab: str, moment: str) -> None:
    assert make_poll(lab, moment, "v1beta1") == make_poll(lab, moment, "v1beta2")


@pytest.mark.parametrize("moment", RECORDINGS["talos"]["moments"])
def test_objects_recorded_from_the_real_talos_providers_can_all_be_parsed(moment: str) -> None:
    (plane,) = [rows.parse_control_plane(item) for item in seen("talos", moment, CONTROL_PLANES)]
    assert (plane.replicas, plane.strategy.max_surge) == (3, 0)
    assert plane.control_plane_state.config
    machines = read("talos", moment, "machines", "v1beta2")
    configs = dict(rows.parse_talos_config(item, "v1alpha3") for item in seen("talos", moment, CONFIGS))
    devices = dict(rows.parse_infrastructure_machine(item, "v1beta2") for item in seen("talos", moment, DEVICES))
    # One moment later another object exists, so the newest machine may still lack them.
    assert sum(1 for machine in machines if machine.bootstrap_config_name in configs) >= len(machines) - 1
    assert all(origin == plane.control_plane_state.infrastructure for name, origin in devices.items() if origin)


def count(lab: str, moment: str, scope: Scope) -> tuple[int, int, int, int, int]:
    """Return a scope's budget counts: (replicas, machines, available, not ready, deleting)."""
    snapshot = make_poll(lab, moment)
    parameters = Parameters(cluster_name="homelab", scope=scope)
    (counts,) = count_budgets(Poll(snapshot, RunState(started_at=snapshot.taken_at), parameters))
    machines = snapshot.machines_in_scope(scope)
    return (
        counts.replicas,
        len(machines),
        len(counts.available_machines),
        len(counts.not_ready_machines),
        len(counts.deleting_machines),
    )


WHOLE = (3, 3, 3, 0, 0)
SHOWN = {"deleting": (3, 3, 2, 1, 1), "gone": (3, 2, 2, 0, 0), "new-machine": (3, 3, 2, 1, 0), "rolled": WHOLE}
"""The expected counts of the scope being rolled out at each recorded moment. The other scope stays fully available."""


ROLLS = [
    (lab, moment, scope, moment.removeprefix(f"{scope}-"))
    for lab, moment in MOMENTS
    for scope in (Scope.CONTROL_PLANE, Scope.WORKERS)
    if moment.startswith(f"{scope}-")
]
EACH_OF_A_ROLL = pytest.mark.parametrize(("lab", "moment", "scope", "shown"), ROLLS)


def test_recordings_from_real_controllers_contain_every_rollout_stage_that_the_tests_use() -> None:
    assert {lab: tuple(recording["moments"]) for lab, recording in RECORDINGS.items()} == KEPT
    assert {shown for _, _, _, shown in ROLLS} == SHOWN.keys()


@EACH_OF_A_ROLL
def test_machine_counts_match_the_known_state_at_each_recorded_moment_of_a_real_rollout(
    lab: str, moment: str, scope: Scope, shown: str
) -> None:
    assert count(lab, moment, scope) == SHOWN[shown]
    other = Scope.WORKERS if scope is Scope.CONTROL_PLANE else Scope.CONTROL_PLANE
    if lab == "talos":
        assert count(lab, moment, other) == WHOLE


@EACH_OF_A_ROLL
def test_machines_with_old_version_are_outdated(lab: str, moment: str, scope: Scope, shown: str) -> None:
    snapshot = make_poll(lab, moment)
    (pool,) = snapshot.pools_in_scope(scope)
    label = "cluster.x-k8s.io/control-plane"
    old = {
        item["metadata"]["name"]
        for item in seen(lab, moment, "cluster.x-k8s.io/v1beta2/machines")
        if (label in item["metadata"]["labels"]) is (scope is Scope.CONTROL_PLANE)
        and item["spec"]["version"] != VERSION
        and "deletionTimestamp" not in item["metadata"]
    }
    assert {machine.name for machine in outdated_machines_in(snapshot, pool)} == old
    assert (not old and not pool.unfinished_reasons) is (shown == "rolled")


def test_unknown_readiness_of_a_newly_created_machine_does_not_count_as_a_stale_status() -> None:
    parsed = [machine for machine in make_poll("talos", "created").machines if machine.ready_status == "Unknown"]
    assert parsed
    assert not any(machine.is_status_stale or machine.node_name or machine.orphan_reason for machine in parsed)


def test_recorded_talos_cluster_is_parsed_as_healthy_and_up_to_date_after_its_rollout() -> None:
    snapshot = make_poll("talos", "control-plane-rolled")
    assert [pool.kind for pool in snapshot.pools] == ["TalosControlPlane", "MachineDeployment"]
    assert not any(
        machine.orphan_reason or machine.outdated_reasons or machine.is_status_stale for machine in snapshot.machines
    )
    assert not any(
        machine.has_only_legacy_conditions or machine.in_place_update_message for machine in snapshot.machines
    )
    assert {machine.available_status for machine in snapshot.machines} == {"True"}
    assert not any(
        pool.unknown_state_reasons or pool.has_readiness_requirements or pool.unfinished_reasons
        for pool in snapshot.pools
    )
    assert snapshot.cluster.control_plane_initialized
    assert snapshot.cluster.remote_connection_status == "True"
