"""Validation of the orchestrator's own manifests: its mutex, and the events that start a run."""

from pathlib import Path

import pytest

from tests.support.verify.trees import line_of, part, report, ruled, told, written
from workflows.gitops.rules.argo import check_mutex, check_worker_triggers

OURS = part("orchestrator")
MUTEX = OURS.partition("    mutexes:")[2].partition("---")[0]
RUN = "'{{ workflow.parameters.clusterNamespace }}/{{ workflow.parameters.clusterName }}'"


@pytest.mark.parametrize(
    ("mutexes", "expected"),
    [
        (f"\n      - namespace: x\n        name: {RUN}\n", []),
        (f"\n      - {{name: other, namespace: x}}\n      - {{name: {RUN}, namespace: x}}\n", []),
        ("\n      - namespace: x\n        name: one\n", [("error", "        name: one")]),
        (
            f"\n      - namespace: x\n        name: {RUN.replace('Namespace', 'Name')}\n",
            [("error", f"        name: {RUN.replace('Namespace', 'Name')}")],
        ),
        (f"\n      -\n        name: {RUN}\n", [("warning", f"        name: {RUN}")]),
    ],
    ids=["spaces", "one-of-two", "shared", "without-namespace-of-the-cluster", "in-the-namespace-of-the-run"],
)
def test_verify_reports_an_error_if_the_workflow_mutex_is_shared_between_clusters(
    mutexes: str, expected: list[tuple[str, str]], tmp_path: Path
) -> None:
    assert told(written(tmp_path, {"argo.yaml": OURS.replace(MUTEX, mutexes)}), "lock") == expected
    assert {each.next_command for each in report(tmp_path).findings if each.rule == "lock"} <= {"capi-rollout export"}


@pytest.mark.parametrize(
    ("old", "new", "line", "text"),
    [
        ("mutexes:", "mutex:", "    mutex:", "the lock is in `mutex`, which Argo Workflows 4 ignores"),
        (f"mutexes:{MUTEX}", "mutexes: []\n", "    mutexes: []", "has no synchronization.mutexes, must have one"),
        (f"  synchronization:\n    mutexes:{MUTEX}", "", "spec:", "has no synchronization.mutexes, must have one"),
        ("        namespace: capi-rollout\n", "", "      - name: ", "the lock has no namespace, should have"),
    ],
    ids=["of-argo-3", "empty", "none", "in-the-namespace-of-the-run"],
)
def test_missing_or_misconfigured_argo_mutex_in_the_workflow_template_is_reported_at_its_line(
    old: str, new: str, line: str, text: str, tmp_path: Path
) -> None:
    assert old in OURS
    (found,) = ruled(tmp_path, {"argo.yaml": OURS.replace(old, new)}, check_mutex)
    assert found.subject == "WorkflowTemplate argo/capi-rollout-orchestrator"
    assert (line_of(found)[: len(line)], found.description[: len(text)]) == (line, text)
    assert found.next_command == "capi-rollout export"


def test_unrelated_workflow_templates_are_not_required_to_have_a_mutex(tmp_path: Path) -> None:
    other = "apiVersion: argoproj.io/v1alpha1\nkind: WorkflowTemplate\nmetadata: {name: backup}\nspec: {}\n"
    like_it = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: capi-rollout-orchestrator}\n"
    assert told(written(tmp_path, {"x.yaml": f"{OURS}---\n{other}---\n{like_it}"}), "lock") == []


MACHINES = "{group: cluster.x-k8s.io, version: v1beta2, resource: machinedeployments}"
EVENT = "    tcp-upsert: "


@pytest.mark.parametrize(
    ("source", "sensor", "expected"),
    [
        ("capi-rollout", "capi-rollout-orchestrator", 1),
        ("others", "capi-rollout-orchestrator", 0),
        ("capi-rollout", "backup", 0),
    ],
)
def test_verify_rejects_a_sensor_that_starts_the_rollout_workflow_on_machine_deployment_events(
    source: str, sensor: str, expected: int, tmp_path: Path
) -> None:
    text = OURS.replace(EVENT, f"    workers: {MACHINES}\n{EVENT}").replace(
        "  dependencies:\n", f"  dependencies:\n    - {{name: md, eventSourceName: {source}, eventName: workers}}\n"
    )
    head, _, tail = text.rpartition("capi-rollout-orchestrator")
    dependency = f"    - {{name: md, eventSourceName: {source}, eventName: workers}}"
    found = told(written(tmp_path, {"argo.yaml": f"{head}{sensor}{tail}"}), "md-upsert")
    assert found == [("error", dependency)] * expected


def test_sensor_is_matched_to_the_event_source_of_its_own_cluster(tmp_path: Path) -> None:
    """Two clusters have Sensors and EventSources with the same names, but only one EventSource watches
    MachineDeployments.
    """
    both = {"north": OURS, "south": OURS.replace("resource: taloscontrolplanes", "resource: machinedeployments")}
    files = {f"{side}/argo.yaml": text for side, text in both.items()}
    assert {each.place.path for each in ruled(tmp_path, files, check_worker_triggers)} == {
        f"{tmp_path}/south/argo.yaml"
    }


@pytest.mark.parametrize(
    ("old", "new", "kind"),
    [
        (EVENT, f"    md-upsert: {MACHINES}\n{EVENT}", "EventSource"),
        ("  dependencies:\n", "  dependencies:\n    - {name: md, eventSourceName: of-another-tree, eventName: md-upsert}\n", "Sensor"),
    ],
)  # fmt: skip
def test_obsolete_md_upsert_event_in_an_event_source_or_sensor_is_reported_at_its_line(
    old: str, new: str, kind: str, tmp_path: Path
) -> None:
    (found,) = ruled(tmp_path, {"argo.yaml": OURS.replace(old, new)}, check_worker_triggers)
    assert (found.subject, found.next_command) == (f"{kind} argo/capi-rollout", "capi-rollout export")
    assert "md-upsert" in line_of(found)
