"""`doctor` passes the step image only if a pod has run it, and no Node has since failed to execute it."""

from types import SimpleNamespace

import pytest

from guards.kube.ports import Object
from workflows.doctor.checks.image import check_step_image
from workflows.doctor.rows import ResultRow

IMAGE = "registry.test/guards:1"
EXECUTOR = ["/var/run/argo/argoexec", "emissary", "--"]
STEP = [*EXECUTOR, "python", "-m", "guards", "preflight"]


def ended(code: int, message: str = "", reason: str = "Error") -> Object:
    return {"terminated": {"exitCode": code, "reason": reason, "message": message}}


def waiting(reason: str, message: str = "") -> Object:
    return {"waiting": {"reason": reason, "message": message}}


WORKS = ended(0, reason="Completed")
OTHER_ARCHITECTURE = ended(64, "failed to start command: fork/exec /usr/local/bin/python: exec format error")


def pod(state: Object, node: str = "a", minute: int = 0, image: str = IMAGE, command: list[str] = STEP) -> Object:
    return {
        "kind": "Pod",
        "metadata": {"name": f"p{minute}", "namespace": "argo", "creationTimestamp": f"2026-01-01T00:0{minute}:00Z"},
        "spec": {"nodeName": node, "containers": [{"name": "main", "image": image, "command": command}]},
        "status": {"containerStatuses": [{"name": "main", "state": state}]},
    }


def with_init_container(image: str, command: list[str], state: Object) -> Object:
    found = pod(waiting("PodInitializing"), minute=1)
    found["spec"]["initContainers"] = [{"name": "first", "image": image, "command": command}]
    found["status"]["initContainerStatuses"] = [{"name": "first", "state": state}]
    return found


def check(*pods: Object) -> ResultRow:
    facts = SimpleNamespace(
        site=SimpleNamespace(argo=SimpleNamespace(namespace="argo"), clusters=[SimpleNamespace(name="homelab")]),
        get=lambda *_: {"spec": {"templates": [{"name": "preflight", "script": {"image": IMAGE}}]}},
        list_objects=lambda *_: pods,
    )
    (row,) = check_step_image(facts)
    return row


@pytest.mark.parametrize(
    "failed",
    [
        pod(OTHER_ARCHITECTURE, minute=1),
        pod(ended(64, 'failed to find name in PATH: exec: "python": executable file not found in $PATH'), minute=1),
        pod(ended(1, "/usr/local/bin/python: No module named guards"), minute=1),
        pod(ended(128, "exec /usr/local/bin/python: permission denied", "StartError"), minute=1),
        pod(ended(127), minute=1),
        pod(ended(132), minute=1),
        pod(waiting("ErrImagePull", "failed to pull and unpack image: no match for platform in manifest"), minute=1),
        with_init_container(IMAGE, ["python", "-c", "pass"], ended(255)),
    ],
)
def test_image_that_cannot_execute_fails_and_needs_a_new_tag_even_after_an_earlier_success(failed: Object) -> None:
    row = check(pod(WORKS), failed)
    assert row.severity == "bad"
    assert "cannot execute on a;" in row.message
    assert "new tag" in row.next_command


@pytest.mark.parametrize(
    ("later", "severity"),
    [
        pytest.param(pod(WORKS, minute=1), "good", id="it has since run on that Node"),
        pytest.param(pod(WORKS, node="b", minute=1), "bad", id="it runs only on another Node"),
        pytest.param(pod(waiting("PodInitializing"), minute=1), "bad", id="the next pod has not started"),
    ],
)
def test_failure_counts_until_the_image_runs_on_the_same_node(later: Object, severity: str) -> None:
    assert check(later, pod(OTHER_ARCHITECTURE)).severity == severity


@pytest.mark.parametrize(
    "other",
    [
        pytest.param(pod(OTHER_ARCHITECTURE, node="b", image="registry.test/guards:0"), id="an earlier tag"),
        pytest.param(pod(ended(127), node="b", command=[*EXECUTOR, "sh", "-c", "typo"]), id="a hook's mistake"),
        pytest.param(pod(ended(3, 'exec: "ceph": executable file not found'), node="b"), id="a refusal"),
        pytest.param(pod(ended(137, reason="OOMKilled"), node="b"), id="a killed step"),
    ],
)
def test_other_failures_are_not_the_fault_of_the_image(other: Object) -> None:
    assert check(other, pod(WORKS, minute=1)).severity == "good"


@pytest.mark.parametrize(
    ("unstarted", "cause"),
    [
        (pod(ended(128, "error mounting a volume", "StartError")), "error mounting a volume"),
        (with_init_container("argoexec:v4", ["argoexec", "init"], ended(255)), "init container first: exit code 255"),
    ],
)
def test_container_that_never_started_proves_nothing(unstarted: Object, cause: str) -> None:
    row = check(unstarted)
    assert row.severity == "bad"
    assert cause in row.message
    assert "describe pod" in row.next_command


@pytest.mark.parametrize(
    "ambiguous",
    [
        pod(ended(1), minute=1),
        pod(ended(139), minute=1),
        pod(ended(255, reason="Unknown"), minute=1),
        pod(ended(137, reason="ContainerStatusUnknown"), minute=1),
        pod({"running": {}}, minute=1),
        pod({}, minute=1) | {"status": {"phase": "Failed", "reason": "Evicted"}},
    ],
)
def test_ambiguous_ending_neither_proves_nor_clears_nor_fails(ambiguous: Object) -> None:
    assert check(ambiguous).severity == "unknown"
    assert check(pod(OTHER_ARCHITECTURE), ambiguous).severity == "bad"
    assert check(pod(WORKS), ambiguous).severity == "good"


def test_node_that_cannot_pull_fails_until_it_has_run_the_image() -> None:
    pods = pod(WORKS), pod(waiting("ImagePullBackOff", "Back-off pulling image"), node="b", minute=1)
    row = check(*pods)
    assert (row.severity, row.next_command) == ("bad", "kubectl -n argo describe pod p1")
    assert check(*pods, pod(WORKS, node="b", minute=2)).severity == "good"
