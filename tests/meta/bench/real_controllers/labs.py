"""Set up the test clusters and controllers of the benchmarks that time a rollout."""

import json
import subprocess
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from ci.cluster import argo, capi, network, pods, processes
from ci.cluster.settings import ARGO_NAMESPACE, KUBECONFIG
from tests.system.cluster.gate.support.lab import Lab
from tests.system.cluster.gate.support.provision import provisioned
from tests.system.cluster.gate.support.verdict import Verdict
from tests.system.cluster.support.management import Management, Object

INSTANCE = "default-requeue-time"


@contextmanager
def connected() -> Iterator[Management]:
    image = pods.step_image()
    with network.inside(), TemporaryDirectory() as folder:
        yield Management(KUBECONFIG, Path(folder), image.reference, image.manifest, image.archive)


@contextmanager
def labs(management: Management, pools: dict[str, int], options: Iterable[Object]) -> Iterator[list[Lab]]:
    """Create a test cluster for each set of arguments of `provisioned`. Nothing skips their controllers' back-off."""
    with ExitStack() as stack:
        created = []
        for each in options:
            folder = Path(stack.enter_context(TemporaryDirectory()))
            created.append(replace(stack.enter_context(provisioned(management, folder, pools, **each)), nudges=False))
        yield created


@contextmanager
def default_requeue_time(management: Management, instead: str = "") -> Iterator[None]:
    """Run a second Argo controller for the Workflows with the instance ID INSTANCE.

    It has Argo's default requeue time, unless `instead` gives another.
    """
    config = {"instanceID": INSTANCE, "metricsConfig": {"enabled": False}, "executor": argo.EXECUTOR}
    head = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": INSTANCE, "namespace": ARGO_NAMESPACE}}
    management.apply(json.dumps(head | {"data": {"config": json.dumps(config)}}))
    command, env = (*argo.controller().argv, "--configmap", INSTANCE), {"LEADER_ELECTION_DISABLE": "true"}
    if instead:
        env["DEFAULT_REQUEUE_TIME"] = instead
    with subprocess.Popen(command, env=management.environment | env, stderr=subprocess.DEVNULL) as controller:
        try:
            yield
        finally:
            controller.kill()
            management.kubectl("-n", ARGO_NAMESPACE, "delete", "configmap", INSTANCE)


@contextmanager
def sync_period(period: str) -> Iterator[None]:
    """Run Cluster API's core controller with this `--sync-period`, and restore its flags afterwards."""
    core = next(each for each in capi.PROVIDERS if each.name == "core").program()
    try:
        processes.run(replace(core, argv=(*core.argv, f"--sync-period={period}")))
        yield
    finally:
        processes.run(core)


def delays(seen: Verdict) -> list[float]:
    """Return, for each removed machine, the seconds since the last permit."""
    return [gone.at - max(each.at for each in seen.grants if each.at <= gone.at) for gone in seen.departures]
