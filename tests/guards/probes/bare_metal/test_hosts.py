"""Tests of the `hosts` precondition on in-memory objects.

tests/system/cluster/preconditions/test_hosts.py runs the same cases on a real API server.
"""

from collections.abc import Callable
from dataclasses import dataclass, field, replace

import pytest

from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.access import INFRA_GROUP, Kind, pluralize_kind
from guards.kube.errors import Forbidden
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.prober import Prober
from guards.shared.preconditions import Probe
from tests.support.core import builders
from tests.support.hosts.cases import CASES, POWER_FAILURE, Case, annotated, edit, spare
from tests.support.hosts.racks import NEW, NOW, PASSWORD, Metal3, Rack, Sidero
from workflows.plan.preconditions import evaluate_preconditions

MACHINES = {f"cp-{n}": builders.old(f"homelab-cp-{n}", scope=Scope.CONTROL_PLANE, pool="homelab-cp") for n in (1, 2, 3)}
MACHINES |= {f"w-{n}": builders.old(f"w-{n}") for n in (1, 2)}
POOLS = builders.pool(Scope.CONTROL_PLANE), builders.pool(Scope.WORKERS, replicas=2)
SNAPSHOT = builders.snapshot(*MACHINES.values(), pools=POOLS, cluster=replace(builders.CLUSTER, namespace="lab"))


@dataclass
class Api:
    rack: Rack
    denied: str = ""
    lists: list[str] = field(default_factory=list)

    def discovered(self, group: str, name: str) -> Kind:
        return Kind(name, group, pluralize_kind(name), ("v1",))

    def get(self, kind: Kind, _namespace: str, _name: str) -> Object:
        spec = {"infrastructureTemplate": self._template(0)}
        return {"apiVersion": f"{kind.group}/v1alpha3", "metadata": self._metadata(0), "spec": spec}

    def list(self, kind: Kind, namespace: str, _labels: str, read: Callable[[Object], object]) -> object:
        self.lists.append(kind.name)
        if kind.name == self.denied:
            raise Forbidden(f"list {kind.resource}")
        if kind.name == "MachineDeployment":
            spec = {"template": {"spec": {"infrastructureRef": self._template(1)}}}
            return [read({"metadata": self._metadata(1), "spec": spec})]
        found = [
            o for o in self.rack.objects if o["kind"] == kind.name and namespace in ("", o["metadata"].get("namespace"))
        ]
        deleted = {"deletionTimestamp": NOW}
        return [read(o | {"metadata": o["metadata"] | deleted} if "deleting" in o else o) for o in found]

    def _template(self, pool: int) -> Object:
        return {"apiGroup": INFRA_GROUP, "kind": f"{self.rack.machine_kind}Template", "name": NEW[POOLS[pool].name]}

    def _metadata(self, pool: int) -> Object:
        return {"name": POOLS[pool].name, "uid": POOLS[pool].uid, "generation": 1}


def rack_of(kind: type[Rack]) -> Rack:
    return kind("v1", "lab", {host: (m.pool, m.name, m.name) for host, m in MACHINES.items()})


def evaluate(api: Api) -> tuple[PreconditionOutcome, ...]:
    return (
        Prober(api, builders.parameters(), [Probe.HOSTS])
        .with_results(SNAPSHOT)
        .probe_results.outcomes_by_probe[Probe.HOSTS]
    )


@pytest.mark.parametrize("case", CASES, ids=str)
def test_hosts_precondition_tells_usable_sidero_and_metal3_hosts_from_unusable_ones(case: Case) -> None:
    rack = rack_of(case.rack)
    for change in case.changes:
        change(rack)
    case.verify(evaluate(Api(rack)))


RETIRED = annotated("w-1", "baremetalhost.metal3.io/paused", "lost")
WITHDRAWN = edit("w-1", "spec", accepted=False)
NO_ANSWER = edit("w-1", "status", ready=False, power="unknown")


def gone(rack: Rack) -> None:
    rack.objects.remove(rack.hosts["w-1"])


def unmet(kind: type[Rack], *changes: Callable, is_dead: bool = True, waive: str = "", replicas: int = 2) -> set[str]:
    """Return what holds w-1, which is the only machine to replace."""
    rack = rack_of(kind)
    for change in changes:
        change(rack)
    named = (builders.down if is_dead else builders.machine)("w-1", outdated_reasons=("named",))
    others = [replace(each, outdated_reasons=()) for each in SNAPSHOT.machines if each.name != "w-1"]
    parameters = builders.parameters(waive=waive)
    snapshot = replace(SNAPSHOT, machines=(*others, named), pools=(POOLS[0], replace(POOLS[1], replicas=replicas)))
    probed = Prober(Api(rack), parameters, [Probe.HOSTS]).with_results(snapshot)
    return {each.key for each in probed.probe_results.outcomes_by_probe[Probe.HOSTS] if each.is_unmet(parameters.waive)}


@pytest.mark.parametrize("kind", [Sidero, Metal3])
def test_dead_machine_whose_host_is_repaired_needs_no_spare(kind: type[Rack]) -> None:
    assert unmet(kind) == set()


@pytest.mark.parametrize(
    ("kind", "changes"),
    [
        (Sidero, [NO_ANSWER]),
        (Sidero, [NO_ANSWER, WITHDRAWN]),
        (Sidero, [edit("w-1", "spec", cordoned=True)]),
        (Sidero, [gone]),
        (Metal3, [RETIRED]),
        (Metal3, [RETIRED, POWER_FAILURE]),
        (Metal3, [gone]),
    ],
)
def test_dead_machine_whose_host_is_lost_needs_a_spare_or_a_scale_down(kind: type[Rack], changes: list) -> None:
    assert unmet(kind, *changes)
    assert unmet(kind, *changes, spare) == set()
    assert unmet(kind, *changes, replicas=1) == set()


@pytest.mark.parametrize("change", [POWER_FAILURE, annotated("w-1", "baremetalhost.metal3.io/paused")])
def test_spare_does_not_help_while_metal3_would_wait_for_the_dead_host(change: Callable) -> None:
    assert unmet(Metal3, change, spare)


@pytest.mark.parametrize("change", [RETIRED, gone])
def test_spare_does_not_excuse_the_host_of_a_working_machine(change: Callable) -> None:
    assert unmet(Metal3, change, spare, is_dead=False) == {"host-match/w-1"}


@pytest.mark.parametrize("waive", ["", "host-power"])
@pytest.mark.parametrize(
    ("kind", "lost", "retired_spare"),
    [
        (Sidero, WITHDRAWN, edit("spare", "spec", cordoned=True)),
        (Sidero, WITHDRAWN, edit("spare", "spec", accepted=False)),
        (Sidero, WITHDRAWN, lambda rack: rack.any["serversAvailable"].clear()),
        (Metal3, RETIRED, annotated("spare", "baremetalhost.metal3.io/paused", "lost")),
        (Metal3, RETIRED, annotated("spare", "baremetalhost.metal3.io/detached")),
        (Metal3, RETIRED, annotated("spare", "capm3.metal3.io/unhealthy")),
        (Metal3, RETIRED, edit("spare", "spec", consumerRef={"kind": "Metal3Machine", "name": "gone"})),
    ],
)
def test_retired_host_is_no_spare(kind: type[Rack], lost: Callable, retired_spare: Callable, waive: str) -> None:
    assert unmet(kind, lost, spare, retired_spare, waive=waive) == {"host-match/w-1"}


@pytest.mark.parametrize(("kind", "requests"), [(Sidero, 7), (Metal3, 4)])
def test_hosts_precondition_lists_each_resource_kind_only_once_for_all_pools(kind: type[Rack], requests: int) -> None:
    api = Api(rack_of(kind))
    evaluate(api)
    assert len(api.lists) == len(set(api.lists)) == requests


@pytest.mark.parametrize(("kind", "denied"), [(Sidero, "Server"), (Metal3, "BareMetalHost")])
def test_hosts_precondition_has_status_unknown_if_rbac_forbids_listing_the_hosts(kind: type[Rack], denied: str) -> None:
    api = Api(rack_of(kind), denied)
    assert [each.status for each in evaluate(api)] == [Status.UNKNOWN] * 2
    assert api.lists.count(denied) == 1


def test_hosts_precondition_is_skipped_for_providers_other_than_sidero_and_metal3() -> None:
    api = Api(rack_of(Sidero))
    api.rack.machine_kind = "DevMachine"
    assert [(each.status, "DevMachineTemplate" in each.message) for each in evaluate(api)] == [
        (Status.SKIPPED, True)
    ] * 2


def test_malformed_bmc_field_makes_the_precondition_unknown_without_leaking_its_password() -> None:
    api = Api(rack_of(Sidero))
    api.rack.hosts["w-1"]["spec"]["bmc"] = f"admin:{PASSWORD}"
    assert [(each.status, PASSWORD in each.message) for each in evaluate(api)] == [(Status.UNKNOWN, False)] * 2


@pytest.mark.parametrize(
    ("enabled", "denied", "expected"),
    [("", "", {Status.FAILED}), ("", "Server", None), ("hosts", "Server", {Status.UNKNOWN})],
)
def test_plan_reports_unusable_hosts_even_if_the_hosts_precondition_is_not_enabled(
    enabled: str, denied: str, expected: object
) -> None:
    api = Api(rack_of(Sidero), denied)
    api.rack.hosts["w-1"]["spec"]["cordoned"] = True
    found = evaluate_preconditions(
        api, builders.parameters(preconditions=enabled), SNAPSHOT, applied=True
    ).probe_results.outcomes_by_probe.get(Probe.HOSTS)
    assert (found and {each.status for each in found}) == expected


def test_missing_right_to_see_whether_sidero_runs_fails_the_check() -> None:
    outcomes = evaluate(Api(rack_of(Sidero), "EndpointSlice"))
    assert {outcome.status for outcome in outcomes} == {Status.UNKNOWN}
