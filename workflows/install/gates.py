"""The gates that are installed already, and the checks that keep `install` and `uninstall` from releasing a machine.

All clusters of a namespace share one admission policy, and all clusters of an installation share one WorkflowTemplate.
Applying a config file that omits a cluster therefore ends that cluster's gate, or leaves it without working runs.

Ending a gate is safe only while its cluster is at rest, which means that no change is pending or in progress. While the
gate holds a change, such as a new Kubernetes version, Cluster API keeps retrying it. If the gate were removed then, the
control plane and every worker pool could each lose a machine at the same time.
"""

from guards.core.gate.machines.pending import find_pending_rollout
from guards.core.model import Snapshot
from guards.core.rollout.tracking.completion import describe_unfinished
from guards.core.wording.phrases import join_truncated
from guards.exits import Exit
from guards.kube.access import CLUSTER, Kind
from guards.kube.api.client import Client
from guards.kube.errors import NotFound
from guards.kube.fields import get_list, get_str
from guards.shared.messages.cli_hints import cli_hint
from guards.shared.messages.remedies import safe_remedy
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, BINDING
from workflows.install import objects
from workflows.install.objects import ObjectReference
from workflows.live.batching import batching
from workflows.live.reader import create_reader
from workflows.manifests.metadata import PART_OF_LABELS, RUNNER_ACCOUNT
from workflows.site import Cluster, Site
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target, build_target

PART_OF_SELECTOR = ",".join(f"{key}={value}" for key, value in PART_OF_LABELS.items())
ClusterKey = tuple[str, str]  # the namespace and name of a Cluster


def list_admission_objects(client: Client, site: Site, kind: Kind) -> list[ObjectReference]:
    """Return the policies or the bindings of this installation. Their names are PURPOSE.NAMESPACE[.CLUSTER].

    They are read from the API server, because an earlier config file may have installed more than the current one.
    """
    namespace_by_object = {}
    for reference in objects.list_by_label(client, kind, ALL_NAMESPACES, PART_OF_SELECTOR):
        if "." in reference.name:
            _purpose, namespace, *_cluster = reference.name.split(".")
            namespace_by_object[reference] = namespace

    # A namespace that the config file omits still belongs to this installation if our runs have access to it.
    namespaces = set(site.namespaces)
    for unlisted_namespace in set(namespace_by_object.values()) - namespaces:
        if _find_run_namespace(client, unlisted_namespace) == site.argo.namespace:
            namespaces.add(unlisted_namespace)
    return [reference for reference, namespace in namespace_by_object.items() if namespace in namespaces]


def _find_run_namespace(client: Client, namespace: str) -> str:
    """Return the namespace of the runs that have access to this cluster namespace, or "" if none have."""
    reference = ObjectReference("rbac.authorization.k8s.io/v1", "RoleBinding", namespace, RUNNER_ACCOUNT)
    binding = objects.get_if_exists(client, reference)
    subjects = get_list(binding or {}, "subjects")
    return get_str(subjects[0], "namespace") if subjects else ""


def find_gated_clusters(client: Client, site: Site) -> set[ClusterKey]:
    """Return the Clusters that exist and have a gate of this installation.

    Raise `CommandError` if the config file does not list one of them.
    """
    gated_clusters = set()
    reader = batching(client)
    for binding in list_admission_objects(client, site, BINDING):
        # A Cluster's name may contain dots. A binding with only two parts concerns a whole namespace.
        match binding.name.split(".", maxsplit=2):
            case [_purpose, namespace, name] if cluster_exists(reader, namespace, name):
                gated_clusters.add((namespace, name))

    listed_clusters = {(cluster.namespace, cluster.name) for cluster in site.clusters}
    omitted_clusters = sorted(f"{namespace}/{name}" for namespace, name in gated_clusters - listed_clusters)
    if omitted_clusters:
        cause = f"this installation also gates {join_truncated(omitted_clusters)}, which the config file does not list"
        advice = "use the installation's own rollout.yaml, or add each to `clusters`; `enforce: false` ends a gate"
        raise CommandError(Exit.REFUSED, f"{cause}. Nothing was changed. Next: {advice}")
    return gated_clusters


def cluster_exists(client: Client, namespace: str, name: str) -> bool:
    try:
        client.get(CLUSTER, namespace, name)
    except NotFound:
        return False
    return True


def require_no_pending_changes(client: Client, site: Site, cluster: Cluster) -> None:
    """Raise `CommandError` if machines of the cluster could be removed as soon as its gate is deleted."""
    situation = create_reader(client, cluster_target(site, cluster)).poll()
    if pending_changes := describe_pending_changes(situation.poll.snapshot):
        cause = f"{cluster.namespace}/{cluster.name} is not at rest, and without the gate its machines could go at once"
        explain = cli_hint("explain", cluster.name, cluster.namespace)
        advice = safe_remedy("finish or revert the change. To see what holds it", explain)
        raise CommandError(Exit.REFUSED, "\n  ".join([f"{cause}:", *pending_changes]), advice)


def describe_pending_changes(snapshot: Snapshot) -> list[str]:
    """Return why machines might be removed once the gate is gone. Empty only if the cluster is known to be at rest."""
    reasons = [] if snapshot.pools else ["no pool was found"]
    for pool in snapshot.pools:
        if pending := find_pending_rollout(snapshot, pool):
            reasons.append(pending.cause)
        else:  # the gate may also hold a scale-down or a remediation
            reasons += describe_unfinished(snapshot, [pool.scope], [pool])
        if pool.deleting:
            reasons.append(f"{pool} is being deleted")
    return list(dict.fromkeys(reasons))  # the pools share the Cluster's pause


def require_safe_apply(client: Client, facts: DoctorFacts) -> list[str]:
    """Raise `CommandError` if the config file could release a held machine.

    Otherwise, return a warning for each cluster that it switches to watch mode.
    """
    site = facts.site
    gated_clusters = find_gated_clusters(client, site)
    warnings = []
    for cluster in site.clusters:
        if (cluster.namespace, cluster.name) in gated_clusters and not site.enforces(cluster):
            require_no_pending_changes(client, site, cluster)
            warnings.append(f"warning: {cluster.namespace}/{cluster.name} is gated now, and will no longer be")
    return warnings


def cluster_target(site: Site, cluster: Cluster) -> Target:
    """Return the target that selects all pools of the cluster."""
    arguments = {"clusterName": cluster.name, "clusterNamespace": cluster.namespace, "scope": "all"}
    return build_target(site, namespace=None, arguments=arguments)
