"""Polling with the real client against a fake API server whose objects change."""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Any

import pytest

from guards.core.model import Pool, Snapshot
from guards.kube.access import MACHINE_SET
from guards.kube.capi.observe import FULL_RELIST_INTERVAL, Observer
from guards.kube.errors import Forbidden, Unreachable
from tests.support.kube.homelab import CONFIGS, NAMES, PLANES, homelab
from tests.support.kube.served import CAPI, METAL, Served, StandingClock, observer
from tests.support.kube.wire import (
    INFRASTRUCTURE,
    control_plane,
    infrastructure_machine,
    machine_set,
    owned_by,
    reference,
    talos_config,
)
from tests.support.messages import says

NOON = datetime(2026, 1, 1, 12, 0, tzinfo=UTC)
DEV = f"{INFRASTRUCTURE}/v1beta2/devmachines"
BOTH = pytest.mark.parametrize("version", ["v1beta2", "v1beta1"])


Serve = Callable[..., Served]


@pytest.fixture
def serve() -> Iterator[Serve]:
    servers: list[Served] = []

    def start(version: str = "v1beta2", **changes: Any) -> Served:
        servers.append(Served(homelab(version) | changes, version))
        return servers[-1]

    yield start
    for server in servers:
        server.close()


@pytest.fixture
def clock() -> StandingClock:
    return StandingClock(NOON)


def outdated(snapshot: Snapshot) -> dict[str, tuple[str, ...]]:
    return {each.name: each.outdated_reasons for each in snapshot.machines if each.outdated_reasons}


def plane(snapshot: Snapshot) -> Pool:
    return snapshot.pools[0]


def wants(server: Served, kind: str = "DevMachine", group: str = INFRASTRUCTURE, name: str = "dev-1") -> None:
    """Change the control plane's infrastructure template, as a commit would."""
    wanted = {"apiVersion": f"{group}/v1beta2", "kind": f"{kind}Template", "name": name}
    server.objects[PLANES] = [control_plane(infrastructureTemplate=wanted)]


@pytest.mark.thorough
def test_cluster_api_v1beta1_and_v1beta2_give_the_same_snapshot(serve: Serve, clock: StandingClock) -> None:
    new, old = (observer(serve(version), clock).poll() for version in ("v1beta2", "v1beta1"))
    assert new == old
    assert len(new.machines) == 6
    assert outdated(new) == {}
    assert [pool.unknown_state_reasons for pool in new.pools] == [(), ()]


# kinds of infrastructure


@pytest.mark.thorough
@BOTH
def test_machines_of_old_infrastructure_kind_are_outdated_after_template_changes_kind(
    version: str, serve: Serve, clock: StandingClock
) -> None:
    server = serve(version, **{DEV: [infrastructure_machine("cp-1-metal", "DevMachine", "v1beta2", "dev-1")]})
    wants(server)
    new = server.objects[f"{CAPI}/{version}/machines"][0]
    new["spec"]["infrastructureRef"] = reference(version, INFRASTRUCTURE, "DevMachine", "cp-1-metal")
    seen = observer(server, clock).poll()
    assert outdated(seen).keys() == {"cp-2", "cp-3"}, "an object of the same name and the other kind is another one"


@pytest.mark.parametrize("verb", ["get", "list", "watch"])
@pytest.mark.thorough
def test_poll_reports_a_pools_state_as_unknown_if_rbac_denies_reading_its_infrastructure_machines(
    verb: str, serve: Serve, clock: StandingClock
) -> None:
    server = serve(**{DEV: [infrastructure_machine("other", "DevMachine", "v1beta2")]})
    wants(server)
    server.denied.add((verb, "devmachines"))
    eye = observer(server, clock)
    (why,) = plane(eye.poll()).unknown_state_reasons
    assert says(why, f"devmachines.{INFRASTRUCTURE}", f"{verb} in default", "v1beta2, machines: DevMachine")
    assert "list devmachines" not in server.asked()
    assert not any(kind.name == "DevMachine" for kind in eye.polled_kinds), "nobody watches what may not be read"


@pytest.mark.thorough
def test_list_request_denied_by_rbac_is_not_retried_until_the_next_full_refresh(
    serve: Serve, clock: StandingClock
) -> None:
    server = serve()
    server.denied.add(("list", "metalmachines"))
    eye = observer(server, clock)
    assert plane(eye.poll()).unknown_state_reasons
    server.denied.clear()
    reviews = len(server.seen)
    assert plane(eye.poll()).unknown_state_reasons, "not asked at every look"
    assert not any(request.method == "POST" for request in server.seen[reviews:])
    clock.wait(FULL_RELIST_INTERVAL.total_seconds())
    seen = eye.poll()
    assert (plane(seen).unknown_state_reasons, outdated(seen)) == ((), {})


@pytest.mark.thorough
def test_pool_state_becomes_unknown_if_the_run_loses_rbac_access_to_its_infrastructure_machines(
    serve: Serve, clock: StandingClock
) -> None:
    server = serve()
    eye = observer(server, clock)
    assert not plane(eye.poll()).unknown_state_reasons
    server.denied.add(("list", "metalmachines"))
    (why,) = plane(eye.poll(eye.polled_kinds)).unknown_state_reasons
    assert f"metalmachines.{INFRASTRUCTURE} cannot be read (list metalmachines" in why


@pytest.mark.thorough
@BOTH
def test_pool_state_is_unknown_if_its_infrastructure_kind_is_not_installed_and_the_provider_is_named(
    version: str, serve: Serve, clock: StandingClock
) -> None:
    server = serve(version)
    wants(server, "NowhereMachine")
    (why,) = plane(observer(server, clock).poll()).unknown_state_reasons
    assert why.startswith(f"nowheremachines.{INFRASTRUCTURE} cannot be read (NowhereMachine: ")
    assert says(why, "provider of NowhereMachine", "v1beta2, machines: NowhereMachine")
    server.gone(INFRASTRUCTURE)
    (first, second) = plane(observer(server, clock).poll()).unknown_state_reasons
    assert "no API group" in first
    assert "no API group" in second


@pytest.mark.parametrize(
    ("group", "kind"), [("", "Secret"), (INFRASTRUCTURE, "Secret"), ("rbac.authorization.k8s.io", "Role"), ("*", "X")]
)
@pytest.mark.thorough
def test_poll_does_not_follow_an_infrastructure_ref_that_points_to_another_kind_such_as_a_secret(
    group: str, kind: str, serve: Serve, clock: StandingClock
) -> None:
    """Check that a reference to a kind such as Secret is not followed: a Machine's spec is untrusted input, and `plan`
    runs with the user's own permissions.
    """
    server = serve()
    server.objects[f"{CAPI}/v1beta2/machines"][0]["spec"]["infrastructureRef"] = {
        "apiGroup": group, "kind": kind, "name": "cluster-talosconfig"
    }  # fmt: skip
    (why,) = plane(observer(server, clock).poll()).unknown_state_reasons
    assert "cluster-talosconfig is not read: its " in why
    assert {request.path for request in server.seen if "secret" in request.path.lower()} == set()


@pytest.mark.thorough
def test_resource_name_of_kind_comes_from_discovery(serve: Serve, clock: StandingClock) -> None:
    path = f"{INFRASTRUCTURE}/v1/boxen"
    server = serve(**{path: [infrastructure_machine("cp-1-metal", "Box", "v1", "box-0")]})
    box = reference("v1beta2", INFRASTRUCTURE, "Box", "cp-1-metal")
    server.objects[f"{CAPI}/v1beta2/machines"][0]["spec"]["infrastructureRef"] = box
    seen = observer(server, clock).poll()
    assert "list boxen" in server.asked()
    assert outdated(seen).keys() == {"cp-1"}
    assert says(outdated(seen), "BoxTemplate box-0")


@pytest.mark.thorough
def test_poll_switches_to_new_api_version_of_infrastructure_kind_when_old_one_is_removed(
    serve: Serve, clock: StandingClock
) -> None:
    server = serve()
    eye = observer(server, clock)
    eye.poll()
    newer = METAL.replace("v1alpha3", "v1beta1")
    items = [infrastructure_machine(f"{name}-metal", version="v1beta1", template="metal-0") for name in NAMES]
    del server.objects[METAL]
    server.objects[newer] = items
    server.announce()
    seen = eye.poll(eye.polled_kinds)
    assert outdated(seen).keys() == set(NAMES)
    assert plane(seen).unknown_state_reasons == ()


# what is not in a list


@pytest.mark.thorough
def test_outdated_machine_is_detected_even_if_its_config_or_infrastructure_lacks_the_cluster_label(
    serve: Serve, clock: StandingClock
) -> None:
    """Check that objects without the cluster label are found.

    The Talos provider gets them by name, whereas a poll's list requests select by that label.
    """
    server = serve()
    for path, item in (
        (METAL, infrastructure_machine("cp-1-metal", template="metal-0")),
        (CONFIGS, talos_config("cp-2-config", configPatches=[{"op": "remove"}])),
    ):
        del item["metadata"]["labels"]
        rest = [each for each in server.objects[path] if each["metadata"]["name"] != item["metadata"]["name"]]
        server.objects[path] = [*rest, item]
    eye = observer(server, clock)
    assert outdated(eye.poll()).keys() == {"cp-1", "cp-2"}
    asked = len(server.asked())
    assert outdated(eye.poll()).keys() == {"cp-1", "cp-2"}
    assert not any("-metal" in one or "-config" in one for one in server.asked()[asked:]), "asked for once"


@pytest.mark.thorough
def test_missing_bootstrap_config_or_infrastructure_machine_does_not_make_a_machine_outdated(
    serve: Serve, clock: StandingClock
) -> None:
    server = serve(**{METAL: [infrastructure_machine("other")], CONFIGS: []})
    seen = observer(server, clock).poll()
    assert (outdated(seen), plane(seen).unknown_state_reasons) == ({}, ())
    assert {f"get metalmachines/{name}-metal" for name in NAMES} < set(server.asked())


@pytest.mark.thorough
def test_infrastructure_of_deleting_machine_is_not_fetched(serve: Serve, clock: StandingClock) -> None:
    server = serve(**{METAL: [infrastructure_machine(f"{name}-metal") for name in NAMES[1:]]})
    server.objects[f"{CAPI}/v1beta2/machines"][0]["metadata"]["deletionTimestamp"] = "2026-01-01T11:59:00Z"
    observer(server, clock).poll()
    assert not [one for one in server.asked() if one.startswith("get metalmachines")]


# versions of Cluster API


def upgraded(server: Served, version: str, *, both: bool) -> None:
    """Serve Cluster API's kinds at another version, and remove the old version unless `both` is set."""
    old = {path: items for path, items in server.objects.items() if path.startswith(f"{CAPI}/")}
    new = Served(homelab(version), version)
    new.close()
    found = {path: items for path, items in new.objects.items() if path.startswith(f"{CAPI}/")}
    rest = {path: items for path, items in server.objects.items() if path not in old}
    server.objects = found | (old if both else {}) | rest
    server.kinds |= new.kinds
    server.announce()


@pytest.mark.thorough
@pytest.mark.parametrize(("before", "after"), [("v1beta1", "v1beta2"), ("v1beta2", "v1beta1")])
def test_change_of_served_api_version_is_followed_at_next_poll(
    before: str, after: str, serve: Serve, clock: StandingClock
) -> None:
    server = serve(before)
    eye = observer(server, clock)
    first = eye.poll()
    assert first.machines == observer(serve(after), clock).poll().machines
    upgraded(server, after, both=True)
    assert eye.poll().machines == first.machines
    upgraded(server, after, both=False)
    assert eye.poll().machines == first.machines
    assert eye.poll(eye.polled_kinds).machines == first.machines
    assert server.seen[-1].path.startswith(f"/apis/{CAPI}/{after}/")


# snapshot metadata


def looks(eye: Observer, *changed: Any) -> bool:
    return eye.poll(*changed).is_full_read


@pytest.mark.thorough
def test_snapshot_is_marked_fully_refreshed_only_when_the_poll_listed_every_kind(
    serve: Serve, clock: StandingClock
) -> None:
    server = serve()
    eye = observer(server, clock)
    assert looks(eye)
    assert not looks(eye)
    assert not looks(eye, {MACHINE_SET})
    listed = len(server.asked())
    assert looks(eye, eye.polled_kinds)
    assert {one.split()[1] for one in server.asked()[listed:] if one.startswith("list")} == {
        "machines", "machinesets", "machinedeployments", "machinehealthchecks", "talosconfigs", "metalmachines",
    }  # fmt: skip
    clock.wait(FULL_RELIST_INTERVAL.total_seconds())
    assert looks(eye)


@pytest.mark.thorough
def test_snapshot_is_not_marked_fully_refreshed_if_it_reuses_lists_from_a_failed_poll(
    serve: Serve, clock: StandingClock
) -> None:
    server = serve()
    eye = observer(server, clock)
    server.denied.add(("list", "machinesets"))
    with pytest.raises(Forbidden, match="machinesets"):
        eye.poll()
    server.denied.clear()
    assert not looks(eye), "the control plane's kinds are of the look before"
    assert looks(eye, eye.polled_kinds)


@pytest.mark.thorough
def test_polls_keep_reporting_a_restore_from_backup_after_a_resource_version_has_decreased(
    serve: Serve, clock: StandingClock
) -> None:
    server = serve()
    eye = observer(server, clock)
    assert eye.poll().backup_restore_evidence == ""
    server.version = 9
    with pytest.raises(Unreachable, match="stale list"):
        eye.poll()
    server.version = 11
    assert "resourceVersion 9, but 10 was seen before" in eye.poll().backup_restore_evidence
    assert "resourceVersion 9, but 10 was seen before" in eye.poll().backup_restore_evidence


@pytest.mark.thorough
def test_every_machine_is_checked_against_the_required_conditions_parameter(serve: Serve, clock: StandingClock) -> None:
    seen = observer(serve(), clock, requiredConditions="Ready, StorageSettled").poll()
    assert {each.unmet_condition_messages for each in seen.machines} == {("StorageSettled is missing",)}
    assert {each.unmet_condition_messages for each in observer(serve(), clock).poll().machines} == {()}


@pytest.mark.thorough
def test_worker_is_orphaned_if_the_machine_set_that_owns_it_is_not_found(serve: Serve, clock: StandingClock) -> None:
    server = serve()
    server.objects[f"{CAPI}/v1beta2/machines"][5]["metadata"]["ownerReferences"] = owned_by("MachineSet", "set-9")
    seen = observer(server, clock).poll()
    assert [each.name for each in seen.machines if each.orphan_reason] == ["w-3"]


@pytest.mark.thorough
@pytest.mark.parametrize("gone", [False, True], ids=["deleting", "gone"])
def test_poll_that_sees_a_machine_removal_also_rereads_the_scaled_down_machine_set(
    gone: bool, serve: Serve, clock: StandingClock
) -> None:
    """Check that MachineSets are listed again when a Machine is removed.

    Their watch event may arrive later, and until then the removal would seem to have no permit.
    """
    server = serve()
    eye = observer(server, clock)
    eye.poll()
    server.objects[f"{CAPI}/v1beta2/machinesets"] = [machine_set(replicas=2)]
    server.objects[f"{CAPI}/v1beta2/machinesets"][0]["metadata"]["resourceVersion"] = "9001"
    assert eye.poll().pools[1].machine_sets[0].replicas == 3
    machines = server.objects[f"{CAPI}/v1beta2/machines"]
    machines[-1]["metadata"] |= {"deletionTimestamp": "2026-01-01T12:00:00Z", "resourceVersion": "9002"}
    if gone:
        machines.pop()
    assert eye.poll().pools[1].machine_sets[0].replicas == 2
