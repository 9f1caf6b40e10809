"""The public guards on objects recorded from real controllers."""

import copy
import re
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Any

import pytest

import guards
from tests.support.kube.kubeadm import Kubeadm
from tests.support.kube.recorded import RECORDINGS, seen, taken_at

GUARDS = (guards.preflight, guards.within_budget, guards.wait_until_settled)
ROLLED = {"talos": "control-plane-rolled", "kubeadm": "workers-rolled"}


@pytest.mark.thorough
def test_importing_guards_loads_no_library_and_its_functions_need_no_hera() -> None:
    probe = "import sys, guards; print(*sys.modules); guards.preflight, guards.Cluster; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", probe], capture_output=True, text=True, check=True)
    at_first, after_use = (set(line.split()) for line in done.stdout.splitlines())
    assert not at_first & {"pydantic", "urllib3", "guards.core"}
    assert after_use & {"pydantic", "hera", "workflows", "kubernetes"} == {"pydantic"}


class Recording:
    """The objects of one recorded moment, to edit."""

    def __init__(self, lab: str, version: str, moment: str = "") -> None:
        self.version, moment = version, moment or ROLLED[lab]
        paths = [path for path in RECORDINGS[lab]["objects"] if not path.startswith("cluster.") or version in path]
        self.objects = copy.deepcopy([each for path in paths for each in seen(lab, moment, path)])
        self.at = taken_at(lab, moment) + timedelta(hours=1)
        (self.the_cluster,) = self.all("Cluster")
        if lab == "kubeadm":
            self.add_kubeadm_control_plane()
        self.workers = [each for each in self.all("Machine") if "workers" in each["metadata"]["name"]]
        self.members = [each for each in self.all("Machine") if each not in self.workers]

    def add_kubeadm_control_plane(self) -> None:
        """Add a fake control plane, because only the workers of that cluster were recorded."""
        fake = Kubeadm(self.version)
        fake.set_control_plane_version("v1.35.1")
        for each in map(fake.named, ("homelab-cp", "cp-1", "cp-2", "cp-3")):
            each["metadata"]["namespace"] = self.the_cluster["metadata"]["namespace"]
            self.objects.append(each)

    def all(self, kind: str) -> list[Any]:
        return [each for each in self.objects if re.fullmatch(kind, each["kind"])]

    def conditions(self, item: Any) -> list[Any]:
        return (item["status"] if self.version == "v1beta2" else item["status"]["v1beta2"])["conditions"]

    def report(self, items: list[Any], status: str, *types: str, **more: Any) -> None:
        for condition in (each for item in items for each in self.conditions(item) if each["type"] in types):
            condition.update(status=status, **more)

    def down(self, machines: list[Any], status: str = "False", reason: str = "NotReady") -> None:
        self.report(machines, status, "Ready", "Available", "NodeReady", "NodeHealthy", reason=reason)

    def drop(self, items: list[Any]) -> None:
        self.objects = [each for each in self.objects if each not in items]

    def cluster(self) -> guards.Cluster:
        return guards.Cluster.from_objects({"kind": "List", "items": self.objects}, at=self.at)


@pytest.fixture(params=["v1beta1", "v1beta2"])
def version(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(params=ROLLED)
def recording(request: pytest.FixtureRequest, version: str) -> Recording:
    return Recording(request.param, version)


def rules(result: guards.Result) -> set[str]:
    return {each.rule for each in result.findings}


@pytest.mark.thorough
def test_rolled_out_cluster_passes_every_guard(recording: Recording) -> None:
    results = [guard(recording.cluster()) for guard in GUARDS]
    assert [(bool(each), each.exit_code, each.findings) for each in results] == [(True, 0, ())] * 3
    assert results[0].decision == "converged"
    guards.within_budget(recording.cluster(), max_unavailable=0).raise_if_failed()


def test_machines_are_returned_as_data(recording: Recording) -> None:
    broken = recording.workers[0]
    recording.down([broken])
    machines = recording.cluster().machines()
    pools = [("control-plane", "homelab-cp")] * 3 + [("workers", "homelab-workers")] * 3
    assert sorted((each.scope, each.pool) for each in machines) == pools
    assert not any(each.outdated or each.deleting for each in machines)
    (down,) = (each for each in machines if not each.ready)
    assert (down.name, down.node) == (broken["metadata"]["name"], broken["status"]["nodeRef"]["name"])
    assert down.created_at == datetime.fromisoformat(broken["metadata"]["creationTimestamp"])


@pytest.mark.parametrize(("lab", "moment"), [("talos", "control-plane-deleting"), ("kubeadm", "workers-deleting")])
@pytest.mark.thorough
def test_rollout_in_progress_is_within_its_budget_but_not_settled(lab: str, moment: str, version: str) -> None:
    cluster = Recording(lab, version, moment).cluster()
    assert [each.outdated for each in cluster.machines() if each.deleting] == [True]
    assert guards.within_budget(cluster)
    assert "G1" in rules(guards.within_budget(cluster, max_unavailable=0))
    assert guards.wait_until_settled(cluster).exit_code == 4


@pytest.mark.thorough
def test_two_workers_down_exceed_the_budget_of_the_workers(recording: Recording) -> None:
    recording.down(recording.workers[:2])
    cluster = recording.cluster()
    result = guards.within_budget(cluster)
    assert not result
    assert result.exit_code == 3
    assert rules(result) == {"G2"}
    assert all(each["metadata"]["name"] in result.message for each in recording.workers[:2])
    assert guards.within_budget(cluster, scope="control-plane")
    assert guards.within_budget(cluster, max_unavailable=2)
    assert (guards.preflight(cluster).exit_code, guards.preflight(cluster).decision) == (3, "unhealthy")
    with pytest.raises(guards.GuardError) as raised:
        guards.wait_until_settled(cluster).raise_if_failed()
    assert raised.value.exit_code == 4


@pytest.mark.parametrize("scope", ["all", "control-plane", "workers"])
def test_no_scope_or_budget_excuses_a_lost_quorum(scope: str, recording: Recording) -> None:
    recording.down(recording.members[:2])
    assert rules(guards.within_budget(recording.cluster(), scope=scope, max_unavailable=2)) == {"G2"}


@pytest.mark.thorough
def test_missing_machines_count_against_the_budget(recording: Recording) -> None:
    recording.drop(recording.workers[:1])
    assert guards.within_budget(recording.cluster())
    assert rules(guards.within_budget(recording.cluster(), max_unavailable=0)) == {"G5"}
    assert not guards.wait_until_settled(recording.cluster())
    recording.down(recording.workers[1:2])
    assert rules(guards.within_budget(recording.cluster())) == {"G5"}


def test_machine_that_has_just_become_available_is_not_settled(version: str) -> None:
    recording = Recording("talos", version)
    recording.at = taken_at("talos", ROLLED["talos"])
    recording.report(recording.workers[:1], "True", "Ready", "Available", lastTransitionTime=recording.at.isoformat())
    assert guards.wait_until_settled(recording.cluster()).exit_code == 4


@pytest.mark.thorough
def test_paused_cluster_with_a_pending_change_is_refused_and_not_settled(version: str) -> None:
    recording = Recording("talos", version)
    recording.all(".*ControlPlane")[0]["spec"]["version"] = "v1.35.2"
    assert guards.preflight(recording.cluster()).decision == "roll"
    recording.the_cluster["spec"]["paused"] = True
    result = guards.preflight(recording.cluster())
    assert (result.exit_code, result.decision, rules(result)) == (3, "refused", {"paused"})
    assert not guards.wait_until_settled(recording.cluster())


UNKNOWN: dict[str, Callable[[Recording], object]] = {
    "unreachable": lambda it: it.report([it.the_cluster], "False", "RemoteConnectionProbe"),
    "connection down": lambda it: it.down(it.all("Machine"), "Unknown", "ConnectionDown"),
    "unknown conditions": lambda it: it.down(it.workers[:2], "Unknown", "InspectionFailed"),
    "stale conditions": lambda it: [each["metadata"].update(generation=9) for each in it.workers[:2]],
    "no conditions": lambda it: [it.conditions(each).clear() for each in it.workers[:2]],
    "no status": lambda it: [each.pop("status") for each in it.workers[:2]],
    "two workers missing": lambda it: it.drop(it.workers[:2]),
    "two members missing": lambda it: it.drop(it.members[:2]),
    "no Machines": lambda it: it.drop(it.all("Machine")),
    "no control plane": lambda it: it.drop(it.all(".*ControlPlane")),
    "no control plane or members": lambda it: it.drop(it.all(".*ControlPlane") + it.members),
    "no MachineDeployment": lambda it: it.drop(it.all("MachineDeployment") + it.workers[:2]),
    "no workers at all": lambda it: it.drop(it.all("MachineDeployment") + it.all("MachineSet") + it.workers),
    "only the Cluster": lambda it: it.drop([each for each in it.objects if each is not it.the_cluster]),
    "one worker thrice": lambda it: (it.drop(it.workers[1:]), it.objects.extend(it.workers[:1] * 2)),
}


def assert_does_not_pass(guard: Callable[[guards.Cluster], guards.Result], recording: Recording) -> None:
    with suppress(guards.GuardError):
        result = guard(recording.cluster())
        assert not result, result.message


@pytest.mark.parametrize("case", UNKNOWN)
@pytest.mark.parametrize("guard", GUARDS)
def test_no_guard_passes_on_missing_or_stale_information(guard: Any, case: str, recording: Recording) -> None:
    UNKNOWN[case](recording)
    if (guard, case) == (guards.preflight, "two members missing"):
        assert guard(recording.cluster()).decision == "scaling"  # as from one member to three; a run then does nothing
    else:
        assert_does_not_pass(guard, recording)


@pytest.mark.parametrize("kind", ["MachineSet", "TalosConfig", "DevMachine"])
def test_cluster_is_not_settled_without_the_objects_that_show_it_is_up_to_date(kind: str, version: str) -> None:
    recording = Recording("talos", version)
    recording.drop(recording.all(kind))
    assert_does_not_pass(guards.wait_until_settled, recording)


@pytest.mark.parametrize("kind", [".*ControlPlane", "MachineDeployment"])
def test_pool_whose_controller_has_not_seen_its_spec_is_not_settled(kind: str, recording: Recording) -> None:
    (pool,) = recording.all(kind)
    pool["metadata"]["generation"] += 1
    pool["spec"].get("template", pool)["spec"]["version"] = "v1.35.2"
    assert guards.wait_until_settled(recording.cluster()).exit_code == 4


def test_paused_cluster_is_not_settled_because_its_conditions_are_no_longer_updated(recording: Recording) -> None:
    recording.the_cluster["spec"]["paused"] = True
    recording.report([recording.the_cluster, *recording.all("Machine")], "True", "Paused")
    assert not guards.wait_until_settled(recording.cluster())


def test_one_of_several_recorded_clusters_must_be_named(version: str) -> None:
    healthy, broken = Recording("talos", version), Recording("kubeadm", version)
    broken.down(broken.workers)
    both = [{"items": healthy.objects}, *broken.objects]
    for lab, passes in (("talos", True), ("kubeadm", False)):
        cluster = guards.Cluster.from_objects(both, f"recorded-{lab}/homelab", at=healthy.at)
        assert bool(guards.within_budget(cluster)) is passes
    for name in (None, "homelab", "default/homelab"):
        with pytest.raises(guards.GuardError):
            guards.Cluster.from_objects(both, name)


@pytest.mark.parametrize(
    "objects", [None, "recorded.json", {}, [], {"items": None}, [7], [{"kind": "Cluster"}]], ids=str
)
def test_anything_but_a_recording_is_rejected(objects: Any) -> None:
    with pytest.raises(guards.GuardError):
        guards.Cluster.from_objects(objects)


@pytest.mark.parametrize(
    ("guard", "arguments"),
    [
        (guards.preflight, {"parameters": {"scoop": "all"}}),
        (guards.preflight, {"parameters": {"scope": "some"}}),
        (guards.preflight, {"parameters": ["scope"]}),
        (guards.within_budget, {"scope": "worker"}),
        (guards.within_budget, {"max_unavailable": -1}),
        (guards.within_budget, {"max_unavailable": "many"}),
        (guards.wait_until_settled, {"scope": "worker"}),
        *((guards.wait_until_settled, {"timeout": timeout}) for timeout in ("soon", -1, float("nan"), None)),
        *((guard, {"cluster": "homelab"}) for guard in GUARDS),
    ],
    ids=lambda value: getattr(value, "__name__", str(value)),
)
def test_invalid_argument_is_a_usage_error(guard: Any, arguments: dict[str, Any]) -> None:
    with pytest.raises(guards.GuardError) as raised:
        guard(**{"cluster": Recording("talos", "v1beta2").cluster()} | arguments)
    assert raised.value.exit_code == 2


@pytest.mark.parametrize("at", [datetime(2026, 11, 24), "2026-11-24T17:16:47Z"], ids=["no zone", "text"])
def test_time_of_a_recording_must_be_a_datetime_with_a_zone(at: Any) -> None:
    with pytest.raises(guards.GuardError):
        guards.Cluster.from_objects(Recording("talos", "v1beta2").objects, at=at)


@pytest.mark.parametrize(
    ("kind", "section", "entries", "field"),
    [
        ("Machine", "status", "conditions", "lastTransitionTime"),
        ("Machine", "metadata", "ownerReferences", "kind"),
        ("Machine", "metadata", "ownerReferences", "uid"),
        ("Cluster", "status", "conditions", "status"),
    ],
)
def test_mistake_in_a_list_entry_names_the_object_and_the_field(kind, section, entries, field):
    recording = Recording("kubeadm", "v1beta2")
    item = recording.all(kind)[0]
    for entry in item[section][entries]:
        entry[field] = False
    message = rf"^{kind} \S+/{item['metadata']['name']}: {section}\.{entries}\[\d+\]\.{field} is 'False'"
    with pytest.raises(guards.GuardError, match=message):
        guards.within_budget(recording.cluster())


def test_object_without_an_api_version_is_named():
    recording = Recording("kubeadm", "v1beta2")
    del recording.workers[0]["apiVersion"]
    with pytest.raises(guards.GuardError, match=f"{recording.workers[0]['metadata']['name']} lacks"):
        recording.cluster()
