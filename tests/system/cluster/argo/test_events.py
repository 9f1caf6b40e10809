"""Tests on the real Argo Events that each TalosControlPlane generation starts one Workflow, and nothing else does.

Each test that expects no run ends with a spec change that starts exactly one, through the same processes. They preserve
event order, so any run started by an earlier change would be visible by then.
"""

import json
from collections.abc import Iterator
from itertools import pairwise

import pytest
import yaml

from ci.cluster import lab
from guards.shared.naming import WORKFLOW_TEMPLATE, run_metadata, triggered_workflow_name
from tests.system.cluster.gate.support.event_bus import start_argo_events
from tests.system.cluster.support.labs import ready
from tests.system.cluster.support.management import Management, Object, Run, played_well, wait_for, wait_for_lab
from tests.system.cluster.support.recording import recording
from tests.system.cluster.support.trigger import (
    BACKSTOP,
    NAME,
    NAMESPACE,
    PLURAL,
    Trigger,
    alive,
    bus,
    pass_of_the_backstop,
    strategy,
)

pytestmark = [pytest.mark.cluster("events"), pytest.mark.deep]

CP, WORKERS = f"{NAME}-cp", f"{NAME}-workers"
PROBE = "probe-cp"
"""The name of a TalosControlPlane without a Cluster: no controller reconciles it, and its runs end at once."""
PROBE_MANIFEST = f"""
apiVersion: controlplane.cluster.x-k8s.io/v1alpha3
kind: TalosControlPlane
metadata: {{name: {PROBE}, namespace: {NAMESPACE}, labels: {{cluster.x-k8s.io/cluster-name: probe}}}}
spec:
  replicas: 3
  version: v1.35.0
  rolloutStrategy: {{type: RollingUpdate, rollingUpdate: {{maxSurge: 0}}}}
  infrastructureTemplate: {{apiVersion: infrastructure.cluster.x-k8s.io/v1beta2, kind: DevMachineTemplate, name: none}}
  controlPlaneConfig: {{controlplane: {{generateType: controlplane, talosVersion: v1.12}}}}
"""
HELD = "capi-rollout/test"
"""A test finalizer that delays the deletion of the control plane."""


@pytest.fixture(scope="module")
def trigger(management: Management, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trigger]:
    start_argo_events(management)
    with alive(management, tmp_path_factory.mktemp("trigger")) as found:
        yield found


@pytest.fixture(scope="module")
def cluster(trigger: Trigger) -> Iterator[Trigger]:
    """Create a workload cluster without waiting for it to be Ready, so that the first tests run while it bootstraps."""
    lab.create("talos", NAME, NAMESPACE)
    yield trigger
    lab.delete(NAME, NAMESPACE)


@pytest.fixture(scope="module")
def booted(cluster: Trigger) -> Trigger:
    ready(cluster.management, ("talos", NAME), NAMESPACE)
    return cluster


@pytest.fixture(scope="module")
def probe(trigger: Trigger) -> Iterator[Trigger]:
    create_probe(trigger)
    trigger.run(PROBE).ended()
    yield trigger
    trigger.management.kubectl("-n", NAMESPACE, "delete", PLURAL, PROBE, "--ignore-not-found")


def create_probe(trigger: Trigger) -> None:
    trigger.management.apply(PROBE_MANIFEST)


def test_new_control_plane_starts_one_run_that_ends_as_bootstrapping(cluster: Trigger) -> None:
    run = cluster.run(CP).ended()

    assert (run.exit, run.output("preflight", "decision")) == (0, "bootstrapping")
    assert cluster.runs(CP) == [run.name]


def test_event_source_and_sensor_use_the_exported_service_accounts(probe: Trigger) -> None:
    for kind, account in (("eventsource", "capi-rollout-event-source"), ("sensor", "capi-rollout-sensor")):
        assert {pod["spec"]["serviceAccountName"] for pod in probe.pods(kind)} == {account}


def test_sensor_sets_the_labels_and_annotations_of_the_workflow(probe: Trigger) -> None:
    """The Argo controller would set the same labels and annotations, but not on a Workflow whose start it postpones."""
    name = probe.run(PROBE).name
    where = ("-n", "argo", "get", "workflow", name, "-o", "json", "--show-managed-fields")
    written = [entry["fieldsV1"] for entry in json.loads(probe.management.kubectl(*where))["metadata"]["managedFields"]]
    (creator,) = [fields for fields in written if "f:workflowTemplateRef" in fields.get("f:spec", {})]

    wanted = run_metadata("probe", NAMESPACE, "all")
    assert {f"f:{key}" for key in wanted["labels"]} <= set(creator["f:metadata"]["f:labels"])
    assert {f"f:{key}" for key in wanted["annotations"]} <= set(creator["f:metadata"]["f:annotations"])
    metadata = Run(probe.management, name).workflow()["metadata"]
    assert wanted["labels"].items() <= metadata["labels"].items()
    assert wanted["annotations"].items() <= metadata["annotations"].items()


def test_status_updates_start_no_run(probe: Trigger) -> None:
    before, published = probe.runs(PROBE), bus()[0]
    probe.changes(PROBE, [{"status": {"replicas": count}} for count in range(1, 51)], status=True)
    wait_for("fifty events on the bus", lambda: bus()[0] >= published + 50, 60)

    run = probe.change(PROBE)

    assert probe.runs(PROBE) == sorted([*before, run.name])


def test_events_replayed_by_a_restarted_event_source_start_no_run(probe: Trigger) -> None:
    before, published = probe.runs(), bus()[0]
    old = {pod["metadata"]["name"] for pod in probe.pods("eventsource")}
    probe.management.kubectl("-n", "argo", "delete", "pod", *old)
    wait_for("the replay", lambda: bus()[0] > published, 90)

    run = probe.change(PROBE)

    assert not old & {pod["metadata"]["name"] for pod in probe.pods("eventsource")}
    assert probe.runs() == sorted([*before, run.name])


def test_periodic_resync_starts_a_run_for_a_change_that_the_sensor_missed(probe: Trigger) -> None:
    pinned(probe)
    probe.apply("cron-workflow-capi-rollout.yaml")
    probe.management.run("argo", "cron", "suspend", "-n", "argo", BACKSTOP)  # its schedule could fire meanwhile
    probe.scale("sensor", 0)
    before = probe.runs()
    probe.management.patch(PLURAL, PROBE, flipped(probe), NAMESPACE)
    assert probe.runs() == before

    told = pass_of_the_backstop(probe.management)
    found = probe.run(PROBE)
    assert told.endswith(f"started {found.name}")
    assert probe.runs() == sorted([*before, found.name])
    assert pass_of_the_backstop(probe.management).startswith("nothing to start: ")
    probe.scale("sensor", 1)
    run = probe.change(PROBE)

    assert probe.runs() == sorted([*before, found.name, run.name]), "the Sensor heard of it late, and it existed"
    assert arguments(found) == {**arguments(run), "tcpGeneration": found.name.rsplit("-g", 1)[-1]}


def flipped(trigger: Trigger) -> Object:
    return strategy(1 - trigger.control_plane(PROBE)["spec"]["rolloutStrategy"]["rollingUpdate"]["maxSurge"])


def pinned(trigger: Trigger) -> None:
    """Apply the periodic resync's WorkflowTemplate with the test image.

    The rollout template, which other tests use, is not changed.
    """
    built = trigger.management.built(trigger.folder / "overlay/management/argo-workflows")
    own = [one for one in yaml.safe_load_all(built) if one["metadata"]["name"] != WORKFLOW_TEMPLATE]
    trigger.management.apply(json.dumps({"apiVersion": "v1", "kind": "List", "items": own}))


def arguments(run: Run) -> dict[str, str]:
    return {row["name"]: row["value"] for row in run.workflow()["spec"]["arguments"]["parameters"]}


def test_deleting_a_control_plane_starts_no_run_and_recreating_it_starts_a_new_one(probe: Trigger) -> None:
    before = probe.runs()
    old = probe.control_plane(PROBE)["metadata"]["uid"]
    probe.management.patch(PLURAL, PROBE, {"metadata": {"finalizers": [HELD]}}, NAMESPACE)
    probe.management.kubectl("-n", NAMESPACE, "delete", PLURAL, PROBE, "--wait=false")
    probe.management.patch(PLURAL, PROBE, {"metadata": {"finalizers": None}}, NAMESPACE)
    create_probe(probe)

    first = probe.run(PROBE)
    second = probe.change(PROBE)

    new = probe.control_plane(PROBE)["metadata"]["uid"]
    assert new != old
    assert first.name == triggered_workflow_name(PROBE, new, 1)
    assert probe.runs() == sorted([*before, first.name, second.name])


@pytest.mark.parametrize("many", [2, 20])
def test_burst_of_spec_changes_starts_runs_that_never_overlap(booted: Trigger, many: int) -> None:
    before = booted.runs(CP)
    first = booted.control_plane(CP)["metadata"]["generation"]
    booted.changes(CP, [strategy((count + 1) % 2) for count in range(many)])
    metadata = booted.control_plane(CP)["metadata"]
    assert metadata["generation"] == first + many
    last = booted.run(CP).ended(900)

    names = [name for name in booted.runs(CP) if name not in before]
    possible = {triggered_workflow_name(CP, metadata["uid"], first + count) for count in range(1, many + 1)}
    assert set(names) <= possible
    runs = sorted((Run(booted.management, name).ended(900) for name in names), key=started)
    for one, following in pairwise(runs):
        assert finished(one) <= started(following), f"{one.name} and {following.name} ran at the same time"
    for run in runs:  # Argo's queue is unordered within a second, so an older generation can also come later
        decision = "converged" if run.name == last.name else "superseded"
        assert (run.exit, run.output("preflight", "decision")) == (0, decision), run.name


def started(run: Run) -> str:
    """Return when the run's first step started, which excludes time spent waiting for the mutex."""
    return str(min(node["startedAt"] for node in run.nodes("preflight")))


def finished(run: Run) -> str:
    return str(max(node["finishedAt"] for node in run.nodes("report")))


def test_workers_only_change_starts_no_run(booted: Trigger) -> None:
    before = booted.runs(CP)
    change = {"spec": {"template": {"spec": {"version": "v1.35.1"}}}}
    booted.management.patch("machinedeployments", WORKERS, change, NAMESPACE)
    wait_for_lab("three new workers", lambda: rolled(booted, "v1.35.1"), 300, 2)

    there, back = booted.change(CP), booted.change(CP)

    assert booted.runs(CP) == sorted([*before, there.name, back.name])
    back.ended()


def rolled(trigger: Trigger, version: str) -> bool:
    labels = f"cluster.x-k8s.io/deployment-name={WORKERS}"
    machines = trigger.management.list("machines", NAMESPACE, labels)
    return [machine["spec"]["version"] for machine in machines] == [version] * 3


def commit_to_both(trigger: Trigger) -> tuple[str, Run, list[str]]:
    """Change the TalosConfigTemplate, MachineDeployment and TalosControlPlane, in that order.

    Returns the new version, the finished run and the names of earlier runs.
    """
    management = trigger.management
    ready(management, ("talos", NAME), NAMESPACE)
    before = trigger.runs(CP)
    version = f"v1.35.{len(before) + 2}"
    template = management.get("talosconfigtemplates", f"{WORKERS}-1", NAMESPACE)
    name = f"{WORKERS}-{version}"
    reference = {"bootstrap": {"configRef": {"name": name}}}
    with recording(management, NAME, NAMESPACE):
        management.apply(json.dumps({**template, "metadata": {"name": name, "namespace": NAMESPACE}}))
        change = {"spec": {"template": {"spec": {"version": version, **reference}}}}
        management.patch("machinedeployments", WORKERS, change, NAMESPACE)
        management.patch(PLURAL, CP, {"spec": {"version": version}}, NAMESPACE)
        return version, trigger.run(CP).ended(600), before


def test_commit_to_both_pools_starts_one_run_that_handles_the_control_plane_first(booted: Trigger) -> None:
    version, run, before = played_well(lambda: commit_to_both(booted))

    assert (run.exit, run.output("preflight", "decision")) == (0, "roll")
    assert booted.runs(CP) == sorted([*before, run.name])
    ended, began = (
        [node[key] for node in run.nodes(step)]
        for step, key in (("control-plane", "finishedAt"), ("workers", "startedAt"))
    )
    assert max(ended) <= min(began)
    assert rolled(booted, version)
