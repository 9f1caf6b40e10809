"""The API requests of a poll by scope, and what is cached between polls."""

from datetime import UTC, datetime, timedelta

import pytest

from guards.core.model import Snapshot
from guards.kube.access import CLUSTER, MACHINE, MACHINE_HEALTH_CHECK, MACHINE_SET
from guards.kube.capi.observe import Observer
from guards.kube.errors import Forbidden, NotFound
from guards.parameters import Parameters, Scope
from tests.support.kube.plain import Plain
from tests.support.kube.served import StandingClock
from tests.support.kube.wire import (
    cluster,
    control_plane,
    control_plane_machine,
    deployment,
    infrastructure_machine,
    machine,
    machine_set,
    talos_config,
)

EVERY_POLL = ["get clusters homelab", "get taloscontrolplanes homelab-cp", "list machines"]
CONTROL_PLANE = ["list metalmachines", "list talosconfigs"]
WORKERS = ["list machinesets", "list machinedeployments"]
CHECKS = ["list machinehealthchecks"]
LABEL = "cluster.x-k8s.io/cluster-name=homelab"


class Eye:
    """An Observer of a two-machine cluster that records its requests."""

    def __init__(self, scope: Scope = Scope.ALL, required: str = "") -> None:
        self.cluster = Plain(cluster(), control_plane(), control_plane_machine(), machine(), machine_set())
        self.cluster.objects += [deployment(), talos_config("cp-1-config"), infrastructure_machine("cp-1-metal")]
        self.clock = StandingClock(datetime(2026, 1, 1, 12, 0, tzinfo=UTC))
        asked = {"clusterName": "homelab", "clusterNamespace": "fleet", "scope": scope, "requiredConditions": required}
        self.observer = Observer(self.cluster.port, self.clock, Parameters.model_validate(asked))

    def poll(self) -> Snapshot:
        return self.observer.poll()

    def asks(self, *changed: object) -> list[str]:
        """Poll once, and return the get and list requests that were made."""
        self.cluster.forgotten()
        self.observer.poll(*changed)  # type: ignore[arg-type]
        read = [one for one in self.cluster.forgotten() if one.startswith(("get", "list"))]
        for one in read:
            by_name = one.startswith("get") or "machinehealthchecks" in one
            assert one.endswith("in fleet" if by_name else f"in fleet {LABEL}")
        return [one.partition(" in ")[0] for one in read]


@pytest.mark.parametrize(
    ("scope", "asked"),
    [
        (Scope.ALL, [*EVERY_POLL, *CONTROL_PLANE, *WORKERS, *CHECKS]),
        (Scope.CONTROL_PLANE, [*EVERY_POLL, *CONTROL_PLANE, *CHECKS]),
        (Scope.WORKERS, [EVERY_POLL[0], EVERY_POLL[2], *WORKERS, *CHECKS]),
    ],
)
def test_poll_requests_only_the_kubernetes_kinds_that_the_scope_of_the_run_needs(
    scope: Scope, asked: list[str]
) -> None:
    assert Eye(scope).asks() == asked


def test_kinds_other_than_machines_are_listed_again_only_after_a_change_or_every_five_minutes() -> None:
    eye = Eye()
    everything = eye.asks()
    assert eye.asks() == EVERY_POLL
    assert eye.asks([MACHINE_SET]) == [*EVERY_POLL, "list machinesets"]
    eye.clock.wait(299)
    assert eye.asks() == EVERY_POLL
    eye.clock.wait(1)
    assert eye.asks() == everything
    eye.clock.wait(299)
    assert eye.asks() == EVERY_POLL


def test_poll_builds_its_snapshot_from_the_fetched_objects_and_the_current_time() -> None:
    eye = Eye(required="Settled")
    eye.cluster.objects[-2:] = [
        talos_config("cp-1-config", data="x"),
        infrastructure_machine("cp-1-metal", template="m"),
    ]
    eye.clock.ahead, eye.cluster.restored = timedelta(seconds=5), "resourceVersion 9, but 10 was seen before"
    seen = eye.poll()
    assert [why.split()[0] for why in seen.machines[0].outdated_reasons] == [
        "infrastructure",
        "controlPlaneConfig.data",
    ]
    assert {each.unmet_condition_messages for each in seen.machines} == {("Settled is missing",)}
    assert (seen.taken_at, seen.server_clock_offset, seen.backup_restore_evidence) == (
        eye.clock.at,
        eye.clock.ahead,
        eye.cluster.restored,
    )
    assert seen.is_full_read is True
    assert eye.poll().is_full_read is False


def test_control_plane_state_is_unknown_when_rbac_denies_reading_infrastructure_machines() -> None:
    eye = Eye()
    eye.cluster.fails = {"may list metalmachines.infrastructure.cluster.x-k8s.io in fleet": Forbidden()}
    assert [bool(pool.unknown_state_reasons) for pool in eye.poll().pools] == [True, False]


def test_machines_talos_config_and_metal_machine_are_fetched_by_name_if_they_lack_the_cluster_label() -> None:
    """Check that objects without the cluster label are fetched by name, because list requests select by that label."""
    eye = Eye()
    for item in eye.cluster.objects[-2:]:
        del item["metadata"]["labels"]
    by_name = ["get metalmachines cp-1-metal", "get talosconfigs cp-1-config"]
    assert [one for one in eye.asks() if "cp-1-" in one] == by_name
    eye = Eye()
    eye.cluster.objects[2]["metadata"]["deletionTimestamp"] = "2026-01-01T11:00:00Z"
    del eye.cluster.objects[-2:]
    assert [one for one in eye.asks() if "cp-1-" in one] == []


def test_control_plane_of_unsupported_kind_is_not_read() -> None:
    eye = Eye()
    eye.cluster.objects[0]["spec"]["controlPlaneRef"]["kind"] = "RKE2ControlPlane"
    assert eye.asks() == [EVERY_POLL[0], EVERY_POLL[2], *WORKERS, *CHECKS]
    eye.cluster.objects[0]["spec"] = {}
    assert [pool.kind for pool in eye.poll().pools] == ["MachineDeployment"]


def test_poll_tolerates_a_missing_control_plane_but_raises_not_found_for_a_missing_cluster() -> None:
    eye = Eye()
    del eye.cluster.objects[1]
    assert [pool.kind for pool in eye.poll().pools] == ["MachineDeployment"]
    del eye.cluster.objects[0]
    with pytest.raises(
        NotFound, match=r"^homelab\. Next: list the Clusters: kubectl get clusters.cluster.x-k8s.io -A$"
    ):
        eye.poll()


def test_poll_lists_infrastructure_machines_even_if_only_a_template_refers_to_their_kind() -> None:
    """Check that the template's infrastructure kind is listed at once.

    Otherwise a missing permission would surface hours later, with the first machine of that kind.
    """
    eye = Eye()
    del eye.cluster.objects[2]
    assert "list metalmachines" in eye.asks()


def test_poll_lists_machine_sets_again_if_a_machine_belongs_to_one_that_is_not_cached() -> None:
    eye = Eye()
    eye.poll()
    eye.cluster.objects += [machine_set(name="set-2"), machine(name="w-2")]
    eye.cluster.objects[-1]["metadata"]["ownerReferences"][0]["uid"] = "uid-set-2"
    assert eye.asks() == [*EVERY_POLL, "list machinesets"]
    assert [each.pool for each in eye.poll().machines] == ["homelab-cp", "homelab-workers", "homelab-workers"]
    moved = eye.cluster.objects[-2]["metadata"]
    moved["ownerReferences"][0]["uid"], moved["resourceVersion"] = "uid-md-2", "11"
    assert eye.asks([MACHINE_SET]) == [*EVERY_POLL, "list machinesets", "list machinedeployments"]


def test_each_listed_kind_with_cluster_label_is_watched_once() -> None:
    eye = Eye(Scope.WORKERS)
    eye.poll()
    eye.cluster.forgotten()
    eye.observer.watch()
    watched = [f"watch {kind} in fleet {LABEL}" for kind in ("machinedeployments", "machines", "machinesets")]
    assert eye.cluster.forgotten() == watched
    eye.observer.watch()
    assert eye.cluster.forgotten() == []
    assert eye.observer.polled_kinds >= {CLUSTER, MACHINE, MACHINE_HEALTH_CHECK}


def test_watch_is_started_for_a_resource_kind_that_is_first_needed_in_the_middle_of_a_run() -> None:
    eye = Eye()
    plane = eye.cluster.objects.pop(1)
    eye.poll()
    eye.observer.watch()
    eye.cluster.objects.append(plane)
    eye.poll()
    eye.cluster.forgotten()
    eye.observer.watch()
    assert eye.cluster.forgotten() == [f"watch {kind} in fleet {LABEL}" for kind in ("metalmachines", "talosconfigs")]
    eye.observer.watch()
    assert eye.cluster.forgotten() == []


def test_machine_health_check_is_found_even_if_it_lacks_the_cluster_name_label() -> None:
    eye = Eye()
    check = {"apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "MachineHealthCheck", "spec": {"clusterName": "homelab"}}
    eye.cluster.objects.append(check | {"metadata": {"name": "all", "uid": "1", "resourceVersion": "1"}})
    assert [(one.name, one.machine_names) for one in eye.poll().machine_health_checks] == [("all", ("cp-1", "w-1"))]


def test_polls_are_rate_limited_after_an_initial_burst_of_25_list_requests() -> None:
    """Check the rate limit on list requests: a burst of 25, then nine a minute."""
    eye = Eye()
    for _ in range(19):
        eye.poll()
    assert eye.observer.rate_limiter.seconds_until_allowed() == pytest.approx(0, abs=1e-3), "six lists, then one a look"
    eye.poll()
    assert eye.observer.rate_limiter.seconds_until_allowed() == pytest.approx(60 / 9, abs=1e-3)
    eye.clock.wait(7)
    assert eye.observer.rate_limiter.seconds_until_allowed() == 0
