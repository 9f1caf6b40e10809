"""Tests of `doctor` over HTTP against a complete simulated installation. Each test breaks one part."""

import base64
import copy
import json
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime
from itertools import product
from pathlib import Path
from typing import Any

import pytest

from guards.exits import Exit
from guards.kube.access import LEASE
from guards.shared.naming import run_metadata
from guards.shared.workload_access import HEARTBEAT_ACCESS, WORKLOAD_ACCESS
from tests.support.checks.sources import Source
from tests.support.cli.doctor import Change
from tests.support.cli.doctor import doctor as doctor
from tests.support.cli.fakeapi import kubeconfig, not_found, status
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from tests.support.cli.self_managed import TAINT, control_plane_node, worker_node
from tests.support.talos.pki import Authority, talosconfig
from workflows.doctor.catalogue import CHECKS
from workflows.site import load

TALOS = "/apis/controlplane.cluster.x-k8s.io"
CONTROL_PLANES = f"{TALOS}/v1alpha3/namespaces/default/taloscontrolplanes"
SITE = load(ROOT / "tests/support/defaults/rollout.yaml")
NEXT_YEAR = datetime(2027, 1, 1, tzinfo=UTC)


@pytest.fixture
def cluster() -> Iterator[Installation]:
    installed = Installation(SITE)
    yield installed
    installed.close()


@pytest.mark.thorough
def test_doctor_passes_complete_installation_and_changes_nothing(
    doctor: Run, cluster: Installation, folder: Path
) -> None:
    config = folder / "rollout.yaml"
    text = config.read_text().replace("backstop: false", "backstop: true")
    text = text.replace("workloads: false", "workloads: true, nodeTest: false")
    config.write_text(text + "notify: {receiver: ntfy}\n")
    cluster.apply(load(config))
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "capi-rollout-notify", "namespace": "argo"}}
    cluster.objects.append(secret | {"data": {"url": "eA=="}})
    cluster.objects += [control_plane_node(1, taints=[TAINT]), worker_node(2), worker_node(3)]
    with closing(Source()) as workload:
        for grant in (*HEARTBEAT_ACCESS, *WORKLOAD_ACCESS):
            workload.may.update(product(grant.verbs, grant.resources))
        cluster.connect(workload.kubeconfig())
        result = doctor()
    assert result.exit_code == 0, result.output
    lines = result.stdout.splitlines()
    assert {line.split()[1] for line in lines if line.startswith("✔ ") and line[2] != " "} == {c.name for c in CHECKS}
    assert [line for line in lines if line[0] not in "✔ "] == []
    assert f"context mgmt  {cluster.url}" in result.stderr
    asked = {request for request in cluster.seen if not request.startswith("GET ") and "dryRun=All" not in request}
    assert {request for request in asked if not request.endswith("reviews")} == set(), "it changes nothing"


def image(deployment: str, reference: str) -> Change:
    def change(cluster: Installation) -> None:
        (container,) = cluster.the("Deployment", deployment)["spec"]["template"]["spec"]["containers"]
        container["image"] = reference

    return change


def gate(cluster: Installation) -> None:
    (container,) = cluster.the("Deployment", "cacppt")["spec"]["template"]["spec"]["containers"]
    container["args"] = ["--feature-gates=InPlaceUpdates=true"]


def argo_cds_own_check(cluster: Installation) -> None:
    data = cluster.the("ConfigMap", "argocd-cm")["data"]
    data["resource.customizations.health.cluster.x-k8s.io_MachineDeployment"] = 'return {status = "Progressing"}'


def patch_for_another_cluster(cluster: Installation) -> None:
    data = cluster.the("ConfigMap", "argocd-cm")["data"]
    data.update({key: lua.replace("default/homelab", "default/other") for key, lua in data.items()})


def fewer_rights(cluster: Installation) -> None:
    cluster.the("Role", "capi-rollout-sensor")["rules"].clear()


def another_release(cluster: Installation) -> None:
    cluster.the("WorkflowTemplate", "capi-rollout-orchestrator")["spec"]["arguments"]["parameters"].pop()


def edited(cluster: Installation) -> None:
    cluster.the("WorkflowTemplate", "capi-rollout-orchestrator")["spec"]["priority"] = 7


def no_such_image(cluster: Installation) -> None:
    waits = {"reason": "ImagePullBackOff", "message": "Back-off pulling image"}
    cluster.the("Pod", "capi-homelab")["status"]["containerStatuses"][0]["state"] = {"waiting": waits}


def own_image(cluster: Installation) -> None:
    for each in cluster.the("WorkflowTemplate", "capi-rollout-orchestrator")["spec"]["templates"]:
        each.get("script", {})["image"] = "quay.io/me/guards:1"


def not_ready(cluster: Installation) -> None:
    cluster.the("Pod", "sensor")["status"] = {}


def unheard(changed_at: str) -> Change:
    """Return a change that simulates a missed trigger: the TalosControlPlane changed at this time and has no run."""

    def change(cluster: Installation) -> None:
        cluster.remove("Workflow", "capi-homelab")
        code, listed = copy.deepcopy(cluster.answer("GET", CONTROL_PLANES, None))
        entry = {"manager": "argocd", "operation": "Apply", "fieldsV1": {"f:spec": {}}, "time": changed_at}
        listed["items"][0]["metadata"]["managedFields"] = [entry]
        cluster.replies[CONTROL_PLANES] = code, listed

    return change


def installed_later(cluster: Installation) -> None:
    unheard("2026-01-04T00:00:00Z")(cluster)
    cluster.the("Sensor", "capi-rollout")["metadata"]["creationTimestamp"] = "2026-01-04T00:01:00Z"


def submitted(scope: str) -> Change:
    """Return a change that simulates a run submitted manually after a missed trigger."""

    def change(cluster: Installation) -> None:
        run = cluster.the("Workflow", "capi-homelab")
        unheard("2026-01-04T00:00:00Z")(cluster)
        run["metadata"] |= {"name": "by-hand", "creationTimestamp": "2026-01-04T00:01:00Z"}
        run["metadata"] |= run_metadata("homelab", "default", scope)
        cluster.objects.append(run)

    return change


def never_begun(cluster: Installation) -> None:
    cluster.the("Workflow", "capi-homelab")["status"] = {}


def dead_holder(cluster: Installation) -> None:
    """Create an expired Lease held by a run in another namespace, whose Workflows doctor cannot see."""
    spec = {"holderIdentity": "elsewhere/capi-x/u-1", "renewTime": "2026-01-01T00:00:00.000000Z"}
    metadata = {"name": "capi-rollout-homelab", "namespace": "default"}
    body = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec}
    cluster.simulation.create(LEASE, "default", body)


BAD: dict[str, tuple[str, Change, str, str]] = {
    "old Cluster API": (
        "cluster-api",
        image("capi", "mirror:5000/cluster-api-controller:v1.9.11"),
        "1.9.11",
        "follow docs/migrating.md",
    ),
    "no Talos provider": (
        "talos-providers",
        lambda cluster: cluster.replies.update({TALOS: not_found("")}),
        "is its controller installed?",
        "kubectl api-resources",
    ),
    "one gate of two": ("gates", gate, "InPlaceUpdates is on in Deployment", "kubectl get deployments -A"),
    "no namespace": (
        "namespaces",
        lambda cluster: cluster.remove("Namespace", "argo"),
        "namespace argo",
        "kubectl create namespace argo",
    ),
    "old Argo": (
        "argo-workflows",
        image("workflow", "x/workflow-controller:v3.7.17"),
        "3.7.17",
        "follow docs/migrating.md",
    ),
    "old line": (
        "argo-workflows",
        image("workflow", "x/workflow-controller:v4.0.9"),
        "4.0.9",
        "follow docs/migrating.md",
    ),
    "old events": ("argo-events", image("controller", "x/argo-events:v1.9.5"), "1.9.5", "follow docs/migrating.md"),
    "own check": ("health-override", argo_cds_own_check, "Progressing", "kubectl -n argocd patch configmap"),
    "unlisted": ("health-override", patch_for_another_cluster, "not list default/homelab", "kubectl -n argocd patch"),
    "no check": (
        "health-override",
        lambda cluster: cluster.the("ConfigMap", "argocd-cm")["data"].clear(),
        "has no resource.customizations.health",
        "kubectl -n argocd patch configmap argocd-cm",
    ),
    "no account": (
        "accounts",
        lambda cluster: cluster.remove("ServiceAccount", "capi-rollout-runner"),
        "ServiceAccount argo/capi-rollout-runner",
        "kubectl apply -k overlay/management/capi-rollout",
    ),
    "fewer rights": (
        "accounts",
        fewer_rights,
        "create workflows.argoproj.io in argo",
        "kubectl apply -k overlay/management/capi-rollout",
    ),
    "no template": (
        "template",
        lambda cluster: cluster.remove("WorkflowTemplate", "capi-rollout-orchestrator"),
        "WorkflowTemplate argo/capi-rollout-orchestrator",
        "kubectl apply -k overlay/management/argo-workflows",
    ),
    "another release": ("template", another_release, "another rollout.yaml or another release", "capi-rollout install"),
    "no such image": ("image", no_such_image, "ImagePullBackOff: Back-off pulling image", "describe pod capi-homelab"),
    "no sensor": (
        "trigger",
        lambda cluster: cluster.remove("Sensor", "capi-rollout"),
        "Sensor argo/capi-rollout",
        "kubectl apply -k",
    ),
    "its pod": ("trigger", not_ready, "its pod sensor-pod is not Ready", "kubectl -n argo describe sensors.argoproj"),
    "lost event": (
        "last-event",
        unheard("2026-01-04T00:00:00Z"),
        "lost",
        "capi-rollout submit --cluster homelab --cluster-namespace default",
    ),
    "workers only": ("last-event", submitted("workers"), "lost", "capi-rollout submit"),
    "dead holder": ("runs", dead_holder, "elsewhere/capi-x holds Lease default/capi-rollout-homelab", "kubectl get"),
}
UNKNOWN: dict[str, tuple[str, Change, str, str]] = {
    "never begun": ("runs", never_begun, "has not started", "kubectl get workflows.argoproj.io"),
    "may not list": (
        "cluster-api",
        lambda cluster: cluster.replies.update({"/apis/apps/v1/deployments": status(403, "forbidden")}),
        "forbidden",
        "kubectl get deployments -A",
    ),
    "somebody's build": ("argo-workflows", image("workflow", "x/workflow-controller:main"), "no version", "kubectl"),
    "another Argo CD": (
        "health-override",
        lambda cluster: cluster.remove("ConfigMap", "argocd-cm"),
        "another cluster",
        "kubectl -n argocd patch configmap argocd-cm",
    ),
    "edited": ("template", edited, "differs from what export writes: spec.priority", "export --diff"),
    "no run yet": ("image", own_image, "quay.io/me/guards:1", "drill --cluster homelab"),
    "placeholder": ("image", lambda cluster: cluster.remove("Pod", "capi-homelab"), "is a placeholder", "install"),
    "just installed": ("last-event", installed_later, "is older than the Sensor", "kubectl get workflows.argoproj.io"),
    "made up for": ("last-event", submitted("all"), "manually", "kubectl get workflows.argoproj.io"),
    "long ago": ("last-event", unheard("2025-01-04T00:00:00Z"), "is older than 7 days", "submit --cluster homelab"),
}
MAIN_PROBLEMS = (
    "old Cluster API",
    "no Talos provider",
    "one gate of two",
    "no namespace",
    "old events",
    "own check",
    "fewer rights",
    "another release",
    "no such image",
    "no sensor",
    "lost event",
    "dead holder",
    "may not list",
)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "case",
    [
        *MAIN_PROBLEMS,
        *(pytest.param(case, marks=pytest.mark.deep) for case in BAD | UNKNOWN if case not in MAIN_PROBLEMS),
    ],
)
def test_doctor_reports_each_installation_problem_with_a_suggested_command(
    doctor: Run, cluster: Installation, case: str
) -> None:
    result = "bad" if case in BAD else "unknown"
    name, change, seen, command = (BAD | UNKNOWN)[case]
    change(cluster)
    done = doctor("-o", "json")
    rows = [row for row in json.loads(done.stdout)["checks"] if row["check"] == name and row["result"] != "good"]
    assert [(row["result"], seen in row["seen"], command in row["next"]) for row in rows] == [(result, True, True)], (
        rows
    )
    assert done.exit_code == (Exit.REFUSED if result == "bad" else 0)


@pytest.mark.deep
def test_doctor_names_the_health_patch_for_an_argo_cd_in_another_cluster(doctor: Run, cluster: Installation) -> None:
    cluster.remove("ConfigMap", "argocd-cm")
    pool, *_ = cluster.simulation.records_of_kind("MachineDeployment")
    pool.annotations["argocd.argoproj.io/tracking-id"] = "homelab"

    (row,) = (row for row in json.loads(doctor("-o", "json").stdout)["checks"] if row["check"] == "health-override")

    assert pool.name in row["seen"]
    assert "patch configmap argocd-cm" in row["next"]


@pytest.mark.deep
def test_doctor_reports_missing_cluster_and_missing_talos_credential(doctor: Run, folder: Path) -> None:
    """The config file names a Cluster that does not exist and that has no Talos credential."""
    site = folder / "rollout.yaml"
    text = site.read_text().replace("- name: homelab\n", "- name: lab\n").replace("enabled: false", "enabled: true")
    site.write_text(text)
    result = doctor()
    assert result.exit_code == Exit.REFUSED
    text = result.stdout
    assert "Cluster default/lab does not exist" in text
    assert "Secret argo/capi-rollout-talos has no key default.lab" in text
    assert "talosctl config new --roles=os:operator" in text


@pytest.mark.thorough
def test_doctor_with_output_format_name_lists_only_failed_checks(doctor: Run, cluster: Installation) -> None:
    gate(cluster)
    no_such_image(cluster)
    assert doctor("-o", "name").stdout == "gates\nimage\n"


@pytest.mark.deep
@pytest.mark.parametrize(
    ("role", "end", "result", "seen"),
    [
        ("os:operator", NEXT_YEAR, "good", "until 2027-01-01"),
        ("os:operator", datetime(2026, 1, 1, tzinfo=UTC), "bad", "its client certificate"),
        ("os:reader", NEXT_YEAR, "bad", "os:reader"),
    ],
)
def test_doctor_validates_role_and_expiry_of_talos_credential(
    doctor: Run, cluster: Installation, folder: Path, role: str, end: datetime, result: str, seen: str
) -> None:
    site = folder / "rollout.yaml"
    site.write_text(site.read_text().replace("enabled: false", "enabled: true"))
    authority = Authority()
    file = talosconfig(authority, client=authority.client([role], datetime(2025, 1, 1, tzinfo=UTC), end))
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "capi-rollout-talos", "namespace": "argo"}}
    cluster.objects.append(secret | {"data": {"default.homelab": base64.b64encode(file.encode()).decode()}})
    checks = json.loads(doctor("-o", "json").stdout)["checks"]
    (row,) = [each for each in checks if each["check"] == "credentials"]
    assert row["result"] == result, row
    assert seen in row["seen"], row


@pytest.mark.thorough
@pytest.mark.parametrize(("key", "result"), [pytest.param("url", "good", marks=pytest.mark.deep), ("URL", "bad")])
def test_doctor_requires_url_key_in_notification_secret(
    doctor: Run, cluster: Installation, folder: Path, key: str, result: str
) -> None:
    (folder / "rollout.yaml").write_text((folder / "rollout.yaml").read_text() + "notify: {receiver: ntfy}\n")
    metadata = {"name": "capi-rollout-notify", "namespace": "argo"}
    cluster.objects.append({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {key: "eA=="}})
    checks = json.loads(doctor("-o", "json").stdout)["checks"]
    (row,) = [each for each in checks if each["check"] == "notify"]
    assert row["result"] == result, row


@pytest.mark.thorough
def test_doctor_fails_if_merged_kubeconfigs_have_different_current_contexts(
    run: Run, cluster: Installation, folder: Path, monkeypatch: Any
) -> None:
    files = [kubeconfig(folder / context, cluster.url, context) for context in ("mgmt", "homelab")]
    monkeypatch.setenv("KUBECONFIG", ":".join(map(str, files)))
    result = run("doctor")
    assert (result.exit_code, result.stdout.splitlines()[0]) == (
        Exit.REFUSED,
        "✖ context          kubectl uses mgmt; other programs may use homelab: $KUBECONFIG has both",
    )
    assert run("doctor", "--context", "mgmt").exit_code == 0


def test_every_doctor_check_has_a_failure_test() -> None:
    elsewhere = {"pull-secrets", "context", "clusters", "credentials", "notify", "health-checks", "volumes"}
    elsewhere |= {"admission-gate", "gate-provider", "gate-overrides", "gate-leftovers", "self-managed"}
    elsewhere |= {"argo-instance", "argo-defaults", "exempt", "sync-period", "protect", "connection", "hooks"}
    elsewhere |= {"pod-security", "backstop", "expiry", "undrained", "node-test"}
    assert {name for name, *_ in BAD.values()} | elsewhere == {check.name for check in CHECKS}


@pytest.mark.deep
def test_doctor_output_fits_80_columns(doctor: Run, cluster: Installation, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    cluster.remove("ServiceAccount", "capi-rollout-runner")
    lines = doctor().stdout.splitlines()
    assert [line for line in lines if len(line) > 80 and "kubectl" not in line] == []


@pytest.mark.thorough
def test_doctor_exits_as_unreachable_if_api_server_does_not_respond(run: Run, folder: Path) -> None:
    result = run("doctor", "--kubeconfig", str(kubeconfig(folder / "config", "http://127.0.0.1:1")))
    assert (result.exit_code, result.stdout) == (Exit.UNREACHABLE, "")
