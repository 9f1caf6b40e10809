"""Check that nothing which a rollout depends on is tied to one Node of a cluster that manages itself.

That Node is wiped like the others, and the controller that should reinstall it would be gone with it.

A Deployment can be tied to a Node in three ways: it can be scheduled nowhere else, its settings contain the Node's
address, or it keeps data on the Node's disk.
"""

from collections.abc import Iterator
from pathlib import PurePosixPath

from guards.kube.errors import KubeError
from guards.kube.fields import describe_object, get_list, get_str
from guards.kube.ports import Object
from guards.storage.volumes import NODE
from workflows.doctor.checks.node_addresses import check_addresses
from workflows.doctor.checks.programs import find_deployments
from workflows.doctor.dependencies import claims_of, pod_spec, select_dependencies
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, DEPLOYMENT
from workflows.doctor.placement import REQUIRED_AFFINITY, find_placement
from workflows.doctor.rows import ResultRow, good, warning_row

_MANUAL = "docs/install.md#self-managed-clusters"
_ALLOW_TWO_NODES = f"let it run on at least two Nodes:\n{_MANUAL}"
_MOVE_THE_DATA = f"give it a volume that other Nodes can mount:\n{_MANUAL}"
_SYSTEM_PATHS = ("/dev", "/etc", "/lib", "/proc", "/run", "/sys", "/usr", "/var/log", "/var/run")
"""The host paths that every Node provides. Sidero, for example, mounts /dev/net/tun."""


def check_self_managed(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn about each controller that is tied to one Node, and about the steps' pods if they are."""
    cluster = facts.self_managed_cluster()
    if cluster is None:
        yield good("not needed: no cluster manages itself")
        return

    nodes = facts.list_objects(NODE, ALL_NAMESPACES)
    warnings = []
    if not find_deployments(facts, "workflow-controller"):
        warnings.append(warning_row("no Deployment runs workflow-controller, so its placement is unknown"))
    for deployment in select_dependencies(facts.list_objects(DEPLOYMENT, ALL_NAMESPACES)):
        warnings += _check_deployment(facts, deployment, nodes)
    step_pod_spec = facts.site.pod_template.model_dump(mode="json", by_alias=True)
    warnings += _check_placement("the steps (podTemplate)", step_pod_spec, nodes)

    yield from dict.fromkeys(warnings)
    if not warnings:
        message = "Argo, the providers and the steps can move to another Node (free capacity is not checked)"
        yield good(f"{cluster.namespace}/{cluster.name}: {message}")


def _check_deployment(facts: DoctorFacts, deployment: Object, nodes: list[Object]) -> Iterator[ResultRow]:
    try:
        yield from _check_placement(describe_object(deployment), pod_spec(deployment), nodes)
        yield from check_addresses(facts, deployment, nodes)
        yield from _check_volumes(facts, deployment)
    except KubeError as error:
        yield warning_row(f"{describe_object(deployment)} could not be checked: {error}")


def _check_placement(subject: str, spec: Object, nodes: list[Object]) -> Iterator[ResultRow]:
    """Warn if the pod spec fits fewer than two Nodes, or requires other pods on the same Node."""
    eligible, constraints = find_placement(spec, nodes)
    if len(eligible) < 2:
        where = "on no Node"
        if eligible:
            where = f"only on Node {get_str(eligible[0], 'metadata', 'name')}"
        reason = f", because of {' and '.join(constraints)}" if constraints else ""
        yield warning_row(f"{subject} can run {where}{reason}", _ALLOW_TWO_NODES)
    elif get_list(spec, "affinity", "podAffinity", REQUIRED_AFFINITY):
        yield warning_row(f"{subject} must run beside other pods, and doctor does not evaluate whether those can move")


def _is_system_path(path: str) -> bool:
    return any(PurePosixPath(path).is_relative_to(root) for root in _SYSTEM_PATHS)


def _check_volumes(facts: DoctorFacts, deployment: Object) -> Iterator[ResultRow]:
    """Warn about each host path and node-local claim in which the Deployment keeps data."""
    for volume in get_list(pod_spec(deployment), "volumes"):
        path = get_str(volume, "hostPath", "path")
        if path and not _is_system_path(path):
            yield warning_row(f"{describe_object(deployment)} keeps files in {path} on its Node", _MOVE_THE_DATA)

    for claim in claims_of(deployment):
        for node in facts.nodes_with_claim(claim):
            yield warning_row(
                f"{describe_object(deployment)} mounts the claim {claim}, which is on Node {node}", _MOVE_THE_DATA
            )
