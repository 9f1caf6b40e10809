"""The final re-read before a remediation action: a relevant change since the last poll blocks the action."""

from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from guards.core.model import Pool
from guards.kube.access import Kind
from guards.kube.capi.marks import recheck_before_remediation
from guards.parameters import Parameters, Scope
from tests.support.core.builders import machine, pool
from tests.support.kube import wire

Objects = dict[str, dict[str, Any]]
Change = Callable[[Objects], object]
CP, WORKERS = pool(Scope.CONTROL_PLANE), pool(Scope.WORKERS)
PAUSED = "cluster.x-k8s.io/paused"


def why(change: Change, pool: Pool = WORKERS) -> str | None:
    """Apply the change to the API objects, and return why remediating the machine is blocked as a result, or None."""
    made = (wire.cluster(), wire.control_plane(), wire.deployment(), wire.machine())
    objects = {each["kind"]: each for each in made}
    change(objects)

    def get(kind: Kind, namespace: str, name: str) -> dict[str, Any]:
        found = objects[kind.name]
        assert (namespace, name) == ("fleet", found["metadata"]["name"])
        return found

    cluster = Mock(**{"get": get, "served_version.return_value": "v1beta2"})
    parameters = Parameters(cluster_name="homelab", cluster_namespace="fleet")
    return recheck_before_remediation(cluster, parameters, machine("w-1", resource_version="10"), pool)


def annotated(kind: str, key: str, value: str = "") -> Change:
    return lambda objects: objects[kind]["metadata"].update(annotations={key: value})


def changed(kind: str, part: str, **fields: Any) -> Change:
    return lambda objects: objects[kind][part].update(fields)


@pytest.mark.parametrize("pool", [CP, WORKERS], ids=str)
def test_check_just_before_remediation_passes_if_nothing_has_changed_since_the_last_poll(pool: Pool) -> None:
    assert why(lambda objects: None, pool) is None


@pytest.mark.parametrize(
    ("change", "pool", "said"),
    [
        (annotated("Cluster", "capi-rollout/hold", "disks"), CP, "Cluster homelab is now held: 'disks'"),
        (annotated("Cluster", "capi-rollout/hold"), CP, "Cluster homelab is now held: ''"),
        (changed("Cluster", "spec", paused=True), CP, "Cluster homelab is now paused"),
        (changed("Cluster", "metadata", deletionTimestamp=wire.CREATED), CP, "Cluster homelab is now being deleted"),
        (annotated("TalosControlPlane", PAUSED), CP, "TalosControlPlane homelab-cp is now paused"),
        (annotated("TalosControlPlane", PAUSED), WORKERS, None),
        (annotated("MachineDeployment", PAUSED), WORKERS, "MachineDeployment homelab-workers is now paused"),
        (changed("MachineDeployment", "spec", paused=True), WORKERS,
         "MachineDeployment homelab-workers is now paused"),
        (changed("Machine", "metadata", uid="other"), CP, "Machine w-1 has changed since the last poll"),
        (changed("Machine", "metadata", resourceVersion="11"), CP, "Machine w-1 has changed since the last poll"),
    ],
)  # fmt: skip
def test_remediation_is_blocked_if_the_cluster_was_paused_or_the_machine_changed_since_the_last_poll(
    change: Change, pool: Pool, said: str | None
) -> None:
    assert why(change, pool) == said
