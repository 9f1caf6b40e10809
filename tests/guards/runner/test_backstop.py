"""Tests of the `backstop` command against a fake API server: which runs it starts or skips, and that a failure for one
control plane does not block the others.
"""

import subprocess
import sys
from collections.abc import Callable, Iterator
from io import StringIO
from pathlib import Path
from typing import Any

import pytest

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.api.connect import connect
from guards.kube.api.exchange import Limits
from guards.output.journal import Journal
from guards.runner.backstop import run_backstop
from guards.shared.naming import run_metadata
from guards.subcommand_parameters import BackstopParameters
from tests.support.cli.fakeapi import WORKFLOWS, FakeApi, kubeconfig, not_found, status
from tests.support.messages import says

GROUP = "/apis/controlplane.cluster.x-k8s.io"
UID = "2b1c5f0e-5f0c-4a3e-9a55-3d9d1f6e7a10"
YOUNG, OLD = "2999-01-01T00:00:00Z", "2020-01-01T00:00:00Z"


def manager(time: str | None = YOUNG, **more: Any) -> dict[str, Any]:
    """An entry of managedFields that owns a part of the spec."""
    entry = {"manager": "argocd", "operation": "Apply", "fieldsType": "FieldsV1", "fieldsV1": {"f:spec": {}}} | more
    return entry | ({"time": time} if time else {})


def control_plane(name: str, *managers: dict[str, Any], **more: Any) -> dict[str, Any]:
    metadata = {
        "name": name,
        "namespace": "default",
        "uid": UID,
        "generation": 7,
        "labels": {"cluster.x-k8s.io/cluster-name": "homelab"},
        "managedFields": list(managers or [manager()]),
    }
    return {
        "apiVersion": "controlplane.cluster.x-k8s.io/v1alpha3",
        "kind": "TalosControlPlane",
        "metadata": metadata | more,
    }


@pytest.fixture
def api() -> Iterator[FakeApi]:
    served = FakeApi()
    served.replies["GET", GROUP] = (
        200,
        {"apiVersion": "v1", "kind": "APIGroup", "versions": [{"groupVersion": "", "version": "v1alpha3"}]},
    )
    yield served
    served.close()


Resync = Callable[..., Result]


def serve(api: FakeApi, *found: dict[str, Any], namespace: str = "default") -> None:
    """Make the fake API server list the given TalosControlPlanes in the namespace."""
    answer = {
        "apiVersion": "controlplane.cluster.x-k8s.io/v1alpha3",
        "kind": "TalosControlPlaneList",
        "metadata": {"resourceVersion": "10"},
        "items": list(found),
    }
    api.replies["GET", f"{GROUP}/v1alpha3/namespaces/{namespace}/taloscontrolplanes"] = (200, answer)


@pytest.fixture
def poll(api: FakeApi, tmp_path: Path) -> Iterator[Resync]:
    connection = connect(str(kubeconfig(tmp_path / "kubeconfig", api.url)), None)
    client = Client(connection, Limits(1, 1, 1, 200_000, 1))

    def once(*namespaces: str, **more: str) -> Result:
        rounds = BackstopParameters(namespaces=namespaces or ("default",), workflow_namespace="argo", **more)
        return run_backstop(client, client, Journal(StringIO()), rounds)

    yield once
    client.close()


def accept(api: FakeApi, name: str) -> None:
    api.replies["POST", WORKFLOWS] = (201, workflow(name))


def workflow(name: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "argo"}
    return {"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow", "metadata": metadata}


@pytest.mark.thorough
def test_created_workflow_has_the_controller_instance_id_label(api: FakeApi, poll: Resync) -> None:
    serve(api, control_plane("homelab-control-plane"))
    accept(api, "capi-homelab-control-plane-2b1c5f0e-g7")

    poll(instance_id="platform")

    (run,) = api.posts()
    assert run["metadata"]["labels"]["workflows.argoproj.io/controller-instanceid"] == "platform"


def test_resync_creates_a_workflow_for_a_control_plane_generation_that_has_had_no_run(
    api: FakeApi, poll: Resync
) -> None:
    serve(api, control_plane("homelab-control-plane"))
    accept(api, "capi-homelab-control-plane-2b1c5f0e-g7")

    ending = poll()

    assert ending.exit is Exit.DONE
    assert not any("labelSelector" in path for _, path, _ in api.requests), "of every Cluster"
    assert ending.sentence.endswith("started capi-homelab-control-plane-2b1c5f0e-g7")
    assert says(ending.sentence, "default/homelab-control-plane", "generation 7", "since 2999")
    assert api.posts() == [
        {
            "apiVersion": "argoproj.io/v1alpha1",
            "kind": "Workflow",
            "metadata": {
                "name": "capi-homelab-control-plane-2b1c5f0e-g7",
                "namespace": "argo",
                **run_metadata("homelab", "default", "all"),
            },
            "spec": {
                "workflowTemplateRef": {"name": "capi-rollout-orchestrator"},
                "arguments": {
                    "parameters": [
                        {"name": "clusterName", "value": "homelab"},
                        {"name": "clusterNamespace", "value": "default"},
                        {"name": "tcpGeneration", "value": "7"},
                    ]
                },
            },
        }
    ]


CRON = "/apis/argoproj.io/v1alpha1/namespaces/argo/cronworkflows/capi-rollout-backstop"


def rolling_out(since: str, up_to_date: str = "False") -> dict[str, Any]:
    return {"conditions": [{"type": "MachinesSpecUpToDate", "status": up_to_date, "lastTransitionTime": since}]}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("created_at", "reported", "is_started"),
    [
        ("2998-12-31T23:59:59Z", {}, True),
        ("2999-01-01T00:00:01Z", {}, False),
        ("2998-12-31T23:59:59Z", rolling_out(YOUNG), True),
        ("2998-12-31T23:59:59Z", rolling_out(OLD), False),
        ("2998-12-31T23:59:59Z", rolling_out(OLD, up_to_date="True"), True),
    ],
)
def test_only_a_change_after_the_cron_workflow_gets_a_run(
    api: FakeApi, poll: Resync, created_at: str, reported: dict[str, Any], is_started: bool
) -> None:
    cron = {"apiVersion": "argoproj.io/v1alpha1", "kind": "CronWorkflow"}
    metadata = {"name": "capi-rollout-backstop", "namespace": "argo", "creationTimestamp": created_at}
    api.replies["GET", CRON] = (200, cron | {"metadata": metadata})
    serve(api, control_plane("cp") | {"status": reported})
    accept(api, "capi-cp-2b1c5f0e-g7")

    assert poll().exit is Exit.DONE
    assert bool(api.posts()) is is_started


@pytest.mark.thorough
def test_pass_fails_and_starts_nothing_if_it_may_not_read_the_cron_workflow(api: FakeApi, poll: Resync) -> None:
    api.replies["GET", CRON] = status(403, "forbidden")
    serve(api, control_plane("cp"))
    accept(api, "capi-cp-2b1c5f0e-g7")

    assert (poll().exit, api.posts()) == (Exit.FORBIDDEN, [])


def test_backstop_starts_no_run_if_the_control_plane_generation_already_has_one(api: FakeApi, poll: Resync) -> None:
    serve(api, control_plane("cp"))
    api.replies["GET", f"{WORKFLOWS}/capi-cp-2b1c5f0e-g7"] = (200, workflow("capi-cp-2b1c5f0e-g7"))

    ending = poll()

    assert (ending.exit, api.posts()) == (Exit.DONE, [])
    assert says(ending.sentence, "default/cp", "already has run")


def test_periodic_resync_succeeds_if_the_sensor_has_just_created_the_same_workflow(api: FakeApi, poll: Resync) -> None:
    serve(api, control_plane("cp"))
    api.replies["POST", WORKFLOWS] = status(409, "already exists", reason="AlreadyExists")

    ending = poll()

    assert ending.exit is Exit.DONE
    assert "already has run capi-cp-2b1c5f0e-g7" in ending.sentence


LEFT = {
    "deleting": control_plane("cp", deletionTimestamp=YOUNG),
    "no label": control_plane("cp", labels={}),
    "old": control_plane("cp", manager(OLD)),
    "old, only the status is young": control_plane("cp", manager(OLD), manager(subresource="status")),
    "old, only others' fields are young": control_plane("cp", manager(OLD), manager(fieldsV1={"f:metadata": {}})),
}


@pytest.mark.parametrize("case", LEFT)
def test_backstop_starts_no_run_if_the_control_plane_is_deleting_unlabelled_or_not_recently_changed(
    case: str, api: FakeApi, poll: Resync
) -> None:
    serve(api, LEFT[case])

    assert (poll().exit, api.posts()) == (Exit.DONE, [])


def test_time_of_the_last_spec_change_is_read_from_the_newest_managed_fields_entry(api: FakeApi, poll: Resync) -> None:
    serve(api, control_plane("cp", manager(OLD), manager(YOUNG), manager(OLD)))
    accept(api, "capi-cp-2b1c5f0e-g7")

    assert (poll().exit, len(api.posts())) == (Exit.DONE, 1)


@pytest.mark.parametrize("managers", [[manager(None)], [{"operation": "Update"}]], ids=["no time", "no fields"])
def test_periodic_resync_starts_no_run_if_it_cannot_tell_when_the_spec_changed(
    managers: list[Any], api: FakeApi, poll: Resync
) -> None:
    serve(api, control_plane("cp", *managers))

    ending = poll()

    assert (ending.exit, api.posts()) == (Exit.REFUSED, [])
    assert ending.sentence.endswith("next: capi-rollout submit --cluster homelab --cluster-namespace default")


def test_backstop_command_succeeds_with_a_note_if_a_namespace_has_no_control_plane(api: FakeApi, poll: Resync) -> None:
    serve(api)

    ending = poll()

    assert ending.exit is Exit.DONE
    assert says(ending.sentence, "no TalosControlPlane", "namespace default")


@pytest.mark.thorough
def test_unreadable_namespace_or_control_plane_does_not_block_other_runs(api: FakeApi, poll: Resync) -> None:
    serve(api, control_plane("broken", generation="seven"), control_plane("new", generation=0), control_plane("cp"))
    api.replies["GET", f"{GROUP}/v1alpha3/namespaces/closed/taloscontrolplanes"] = status(403, "no", reason="Forbidden")
    accept(api, "capi-cp-2b1c5f0e-g7")

    ending = poll("closed", "default")

    assert ending.exit is Exit.FORBIDDEN
    assert "TalosControlPlanes in closed: " in ending.sentence
    assert "next: kubectl apply -k overlay/management/capi-rollout" in ending.sentence
    assert "broken: metadata.generation is 'seven'" in ending.sentence
    assert "TalosControlPlane new: metadata.generation is 0;" in ending.sentence
    assert ending.sentence.endswith("started capi-cp-2b1c5f0e-g7")
    assert len(api.posts()) == 1


FAILURES = {
    "look": ("GET", f"{WORKFLOWS}/capi-cp-2b1c5f0e-g7", status(403, "no", reason="Forbidden"), Exit.FORBIDDEN),
    "create": ("POST", WORKFLOWS, status(403, "no", reason="Forbidden"), Exit.FORBIDDEN),
    "refused": ("POST", WORKFLOWS, status(422, "bad", reason="Invalid"), Exit.REFUSED),
    "doubt": ("POST", WORKFLOWS, status(500, "etcd", reason="InternalError"), Exit.UNREACHABLE),
    "no argo": ("GET", "/apis/argoproj.io", not_found(""), Exit.CONTRACT),
}


@pytest.mark.parametrize("case", FAILURES)
def test_backstop_command_fails_on_an_api_error_and_names_the_affected_control_plane(
    case: str, api: FakeApi, poll: Resync
) -> None:
    verb, path, answer, code = FAILURES[case]
    serve(api, control_plane("cp"))
    api.replies[verb, path] = answer

    ending = poll()

    assert ending.exit is code
    assert ending.sentence.startswith("TalosControlPlane default/cp generation 7: ")
    assert "; None" not in ending.sentence, "not every failure has a next command"


@pytest.mark.thorough
def test_backstop_subprocess_starts_a_run_and_exits_0(api: FakeApi, tmp_path: Path) -> None:
    serve(api, control_plane("cp"))
    accept(api, "capi-cp-2b1c5f0e-g7")
    command = [sys.executable, "-m", "guards", "backstop", "--namespaces", "default", "--workflow-namespace", "argo"]
    command += ["--kubeconfig", str(kubeconfig(tmp_path / "kubeconfig", api.url))]

    done = subprocess.run(command, capture_output=True, text=True, cwd=Path(__file__).parents[3], check=False)

    assert (done.returncode, done.stderr) == (0, "")
    assert done.stdout.splitlines()[-1].endswith("started capi-cp-2b1c5f0e-g7")
    assert len(api.posts()) == 1


def test_resync_takes_the_cluster_name_from_the_owner_reference_of_a_kubeadm_control_plane(
    api: FakeApi, poll: Resync
) -> None:
    version = {"apiVersion": "controlplane.cluster.x-k8s.io/v1beta2"}
    owned = control_plane("cp", labels={}, ownerReferences=[{"kind": "Cluster", "name": "edge"}])
    found = {"kind": "KubeadmControlPlaneList", "metadata": {"resourceVersion": "10"}}
    found |= {"items": [owned | version | {"kind": "KubeadmControlPlane"}]}
    api.replies["GET", GROUP] = (200, {"apiVersion": "v1", "kind": "APIGroup", "versions": [{"version": "v1beta2"}]})
    api.replies["GET", f"{GROUP}/v1beta2/namespaces/default/kubeadmcontrolplanes"] = (200, version | found)
    accept(api, "capi-cp-2b1c5f0e-g7")
    assert poll(control_planes="default/KubeadmControlPlane").exit is Exit.DONE
    assert [run["metadata"]["labels"]["capi-rollout/cluster"] for run in api.posts()] == ["edge"]


@pytest.mark.thorough
@pytest.mark.parametrize("is_talos_installed", [True, False])
def test_a_kind_that_is_not_installed_is_an_error_only_if_no_other_is(
    api: FakeApi, poll: Resync, is_talos_installed: bool
) -> None:
    if is_talos_installed:
        serve(api, control_plane("cp"))
    else:
        api.replies["GET", GROUP] = (200, {"apiVersion": "v1", "kind": "APIGroup", "versions": [{"version": "v9"}]})
    accept(api, "capi-cp-2b1c5f0e-g7")
    result = poll(control_planes="default/KubeadmControlPlane,default/TalosControlPlane")
    assert (result.exit is Exit.DONE, bool(api.posts())) == (is_talos_installed, is_talos_installed)


@pytest.mark.thorough
def test_cluster_without_a_trigger_gets_no_run_but_its_namesake_elsewhere_does(api: FakeApi, poll: Resync) -> None:
    serve(api, control_plane("cp"))
    accept(api, "capi-cp-2b1c5f0e-g7")
    assert (poll(skip_clusters="default/homelab").exit, api.posts()) == (Exit.DONE, [])
    assert (poll(skip_clusters="lab/homelab").exit, len(api.posts())) == (Exit.DONE, 1)


@pytest.mark.thorough
def test_lost_event_of_an_unlisted_cluster_still_starts_its_run(api: FakeApi, poll: Resync) -> None:
    serve(api, control_plane("cp"))
    accept(api, "capi-cp-2b1c5f0e-g7")
    poll(clusters="default/listed")
    assert [run["metadata"]["name"] for run in api.posts()] == ["capi-cp-2b1c5f0e-g7"]
