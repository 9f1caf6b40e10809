"""Helpers that create workload clusters of in-memory machines and start rollouts in them."""

import fcntl
import json
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime, timedelta
from pathlib import Path

from ci.cluster import lab
from guards.core.rollout.preflight import SETTLE_PERIOD
from tests.system.cluster.support.management import SITE, Management, Object, Run, wait_for, wait_for_lab
from tests.system.cluster.support.recording import is_ready
from workflows.site import load

Lab = tuple[str, str]
"""The (kind, name) of a workload cluster, where kind is `talos` or `kubeadm`."""


@contextmanager
def labs(management: Management, *wanted: Lab) -> Iterator[None]:
    """Create Ready clusters of 3 + 3 in-memory machines in namespace `default`; delete them and
    their runs afterwards.
    """
    for one in wanted:
        establish(management, one)
        ready(management, one)
    try:
        yield
    finally:
        for _, name in wanted:
            management.api.delete_all("workflows", "argo", label_selector=f"capi-rollout/cluster={name}")
            lab.delete(name)


@contextmanager
def _one_at_a_time() -> Iterator[None]:
    """Hold a file lock that serializes cluster creation across threads and processes."""
    with Path("/var/tmp/capi-rollout-labs.lock").open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def establish(management: Management, wanted: Lab) -> None:
    """Create a test cluster unless it exists, and wait for its machines. Only one is created at a time.

    Each creation loads all controllers. The Talos provider reads Machines through a conversion that queues its
    requests: when many Machines change, it sees none for a minute and creates surplus control-plane machines.
    """
    assert wanted[1] in {cluster.name for cluster in load(SITE).clusters}, "nobody may write the Lease of its runs"
    with _one_at_a_time():
        lab.create(*wanted)
        six_ready(management, wanted)


def ready(management: Management, wanted: Lab, namespace: str = "default") -> None:
    """Wait until the cluster has six machines that have been Ready for 30 seconds, and preflight
    reports convergence.
    """
    kind, name = wanted
    where = ("--cluster-name", name, "--cluster-namespace", namespace)
    scope = ("--scope", "workers") if kind == "kubeadm" else ()

    def converged() -> bool:  # preflight costs a second of CPU, so run it only when it can succeed
        settled = _all_ready(management, wanted, namespace, SETTLE_PERIOD)
        return settled and "converged" in management.guards("preflight", *where, *scope).stdout

    wait_for(f"{name} to be converged", converged, 400, 3)


def six_ready(management: Management, wanted: Lab, namespace: str = "default") -> None:
    wait_for_lab(f"six Ready machines of {wanted[1]}", lambda: _all_ready(management, wanted, namespace), 400, 2)


def _all_ready(management: Management, wanted: Lab, namespace: str, lasting: timedelta = timedelta(0)) -> bool:
    kind, name = wanted
    machines = management.list("machines", namespace, f"cluster.x-k8s.io/cluster-name={name}")
    if kind == "talos" and len(machines) > 6:
        without_surplus(management, name, namespace)
    return len(machines) == 6 and all(_has_been_ready(one, lasting) for one in machines)


def _has_been_ready(machine: Object, lasting: timedelta) -> bool:
    if not is_ready(machine) or "deletionTimestamp" in machine["metadata"]:
        return False
    (since,) = (row["lastTransitionTime"] for row in machine["status"]["conditions"] if row["type"] == "Ready")
    return datetime.now(UTC) - datetime.fromisoformat(since) >= lasting  # noqa: TID251 - a real cluster has real time


def without_surplus(management: Management, name: str, namespace: str, replicas: int = 3) -> None:
    """Delete surplus control-plane Machines of a cluster that has not bootstrapped yet.

    On a busy host the Talos provider creates too many, then waits forever for etcd on all of them, although it would
    have to bootstrap etcd itself.
    """
    reference = management.get("clusters", name, namespace)["spec"]["controlPlaneRef"]
    control_plane = management.get("taloscontrolplanes", reference["name"], namespace)
    if control_plane.get("status", {}).get("bootstrapped"):
        return
    labels = f"cluster.x-k8s.io/cluster-name={name},cluster.x-k8s.io/control-plane"
    founded = sorted(
        management.list("machines", namespace, labels), key=lambda one: one["metadata"]["creationTimestamp"]
    )
    for machine in founded[replicas:]:
        management.api.delete_all("machines", namespace, field_selector=f"metadata.name={machine['metadata']['name']}")


def newer(management: Management, name: str) -> str:
    """Return the next Kubernetes patch version for a Talos or kubeadm test cluster."""
    kind = management.get("clusters", name)["spec"]["controlPlaneRef"]["kind"]
    control_plane = management.get(f"{kind.lower()}s", f"{name}-cp")["spec"]["version"]
    workers = management.get("machinedeployments", f"{name}-workers")["spec"]["template"]["spec"]["version"]
    major, minor, patch = max([int(part) for part in version[1:].split(".")] for version in (control_plane, workers))
    return f"v{major}.{minor}.{patch + 1}"


def roll(management: Management, name: str, version: str, *, control_plane: bool = True, workers: bool = True) -> None:
    """Start a rollout by setting a new Kubernetes version on the control plane, the workers, or both."""
    if workers:
        change = {"spec": {"template": {"spec": {"version": version}}}}
        management.patch("machinedeployments", f"{name}-workers", change)
    if control_plane:
        management.patch("taloscontrolplanes", f"{name}-cp", {"spec": {"version": version}})


def roll_and_submit(
    management: Management, name: str, *flags: str, control_plane: bool = True, workers: bool = True
) -> Run:
    """Start a rollout to the next patch version, and create its run right afterwards.

    The Workflow is rendered first. On a busy host the CLI is slow enough for a rollout to get ahead of its run, or for
    a run that was submitted earlier to find nothing to do.
    """
    rendered = management.workflows(
        "submit", "--site", str(SITE), "--cluster", name, "--dry-run", "client", "-o", "json", *flags
    )
    assert rendered.returncode == 0, rendered.stderr
    roll(management, name, newer(management, name), control_plane=control_plane, workers=workers)
    created = management.api.create("workflows", json.loads(rendered.stdout), "argo")
    return Run(management, created["metadata"]["name"])
