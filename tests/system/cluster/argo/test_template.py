"""Tests of the unmodified exported WorkflowTemplate on a real API server and Argo controller."""

import json
import tarfile
from collections.abc import Iterator

import pytest

from ci.cluster.pods import CTR
from tests.system.cluster.support.labs import labs
from tests.system.cluster.support.management import HOOK, Management, Object, Run

pytestmark = pytest.mark.cluster("capi")

NAME = "shape"
LABS = (("kubeadm", NAME),)


@pytest.fixture(scope="module")
def workers(management: Management) -> Iterator[str]:
    """Provide a settled kubeadm cluster and yield its name."""
    with labs(management, *LABS):
        yield NAME


@pytest.fixture(scope="module")
def run(management: Management, workers: str) -> Run:
    """Provide a finished run that had nothing to do."""
    return management.submit(workers, "--scope", "workers", "--control-plane-timeout", "48m").ended()


def test_exported_template_passes_strict_offline_argo_lint(management: Management) -> None:
    overlay = management.folder / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml"
    done = management.run("argo", "lint", "--offline", "--strict", "--kinds", "workflowtemplates", str(overlay))
    assert "no linting errors found" in done.stdout


def test_api_server_stores_the_exported_template_unchanged(management: Management) -> None:
    """The API server prunes no field: every key of the exported WorkflowTemplate is read back."""
    from workflows.yamls.plain import load

    sent = load(
        (management.folder / "overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml").read_text()
    )
    held = management.get("workflowtemplate", "capi-rollout-orchestrator", "argo")
    assert lost(sent["spec"], held["spec"]) == []


def lost(sent: object, held: object, path: str = "spec") -> list[str]:
    if isinstance(sent, dict) and isinstance(held, dict):
        return [entry for key in sent for entry in lost(sent[key], held.get(key), f"{path}.{key}")]
    if isinstance(sent, list) and isinstance(held, list) and len(sent) == len(held):
        return [entry for i, one in enumerate(sent) for entry in lost(one, held[i], f"{path}[{i}]")]
    return [] if sent == held or path.endswith(".image") else [f"{path}: {sent!r} became {held!r}"]


@pytest.mark.deep
def test_step_pod_runs_the_image_built_from_this_checkout(management: Management, run: Run) -> None:
    pod, *_ = management.list("pods", "argo", f"workflows.argoproj.io/workflow={run.name}")
    main = next(one for one in pod["status"]["containerStatuses"] if one["name"] == "main")
    spec = next(one for one in pod["spec"]["containers"] if one["name"] == "main")
    assert spec["image"] == management.image
    assert running_config(management, main["imageID"]) == config_digest(management), main["imageID"]


def running_config(management: Management, image_id: str) -> str:
    """Return the digest of the config of a container's image.

    containerd treats images with the same config as one. Once another test has pulled this image from a registry, the
    kubelet reports that copy's manifest, whose layers are compressed.
    """
    repository, _, digest = image_id.rpartition("@")
    if not repository:
        return digest
    document = json.loads(management.run(*CTR, "content", "get", digest).stdout)
    if "manifests" in document:  # an index
        return running_config(management, f"{repository}@{document['manifests'][0]['digest']}")
    return str(document["config"]["digest"])


def config_digest(management: Management) -> str:
    """Return the digest of the image's config, which identifies an image imported without a registry."""
    with tarfile.open(management.archive) as archive:
        blob = archive.extractfile(f"blobs/sha256/{management.digest.removeprefix('sha256:')}")
        assert blob is not None
        manifest = json.load(blob)
    return str(manifest["config"]["digest"])


@pytest.mark.deep
def test_scope_workers_skips_the_control_plane_step_without_an_error(run: Run) -> None:
    """The control-plane step is out of scope, so it must neither run nor fail."""
    assert run.exit == 0
    assert {node["phase"] for node in run.nodes("control-plane")} == {"Skipped"}


@pytest.mark.deep
def test_steps_receive_the_cluster_specific_values_from_the_config_file(run: Run) -> None:
    """The Workflow's `workersTimeout` stays empty, whoever submits it.

    Each step, even the exit handler, reads the value from `siteValues`.
    """
    assert run.exit == 0
    (report,) = (node for node in run.nodes("report") if node["type"] == "Pod")
    told = {row["name"]: row["value"] for row in report["inputs"]["parameters"]}
    assert (told["workersTimeout"], told["controlPlaneTimeout"]) == ("", "48m")
    assert "47m" in told["siteValues"]


@pytest.mark.deep
def test_run_refused_by_preflight_fails_and_argo_list_shows_the_reason(management: Management, workers: str) -> None:
    run = management.submit(workers, "--scope", "control-plane").ended()
    assert (run.phase, run.exit) == ("Failed", 3)
    sentence = "Cluster shape: controlPlaneProvider is talos"
    assert sentence in run.message
    assert sentence in management.run_list(run.name)
    assert {node["type"] for step in ("control-plane", "workers") for node in run.nodes(step)} == {"Skipped"}


@pytest.fixture(scope="module")
def rolling(management: Management, workers: str) -> Iterator[str]:
    """Start a worker rollout whose first Machine stays deleting until `release` is called."""
    for machine in worker_machines(management):
        hook(management, machine, "")
    change = {"spec": {"template": {"spec": {"version": "v1.35.1"}}}}
    management.patch("machinedeployments", f"{workers}-workers", change)
    yield workers
    release(management)


def worker_machines(management: Management) -> list[Object]:
    return management.list("machines", labels=f"cluster.x-k8s.io/deployment-name={NAME}-workers")


def hook(management: Management, machine: Object, value: str | None) -> None:
    management.patch("machines", machine["metadata"]["name"], {"metadata": {"annotations": {HOOK: value}}})


def release(management: Management) -> None:
    for machine in worker_machines(management):
        if HOOK in machine["metadata"].get("annotations", {}):
            hook(management, machine, None)


@pytest.mark.parametrize("verb", ["stop", "terminate"])
@pytest.mark.deep
def test_workflow_ends_as_failed_after_argo_stop_or_argo_terminate(
    management: Management, rolling: str, verb: str
) -> None:
    run = management.submit(rolling, "--scope", "workers")
    run.pod("workers")
    management.run("argo", verb, "-n", "argo", run.name)
    assert run.ended().phase in ("Failed", "Error")
