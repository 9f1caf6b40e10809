"""The gates that are installed already, and the checks that keep `install` and `uninstall` from releasing a machine.

All clusters of a namespace share one admission policy, and all clusters of an installation share one WorkflowTemplate.
Applying a config file that omits a cluster therefore ends that cluster's gate, or leaves it without working runs.

Ending a gate is safe only while its cluster is at rest, which means that no change is pending or in progress.
"""

from guards.core.wording import few
from guards.exits import Exit
from guards.kube.access import CLUSTER, Kind
from guards.kube.api.client import Client
from guards.kube.errors import KubeError, NotFound
from guards.kube.fields import items, text
from guards.shared.cli_hints import cli_hint
from workflows.doctor.checks.providers import control_plane_gap
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import BINDING, EVERYWHERE
from workflows.install import objects
from workflows.install.objects import Reference
from workflows.install.pending import held_changes
from workflows.live.reader import reader
from workflows.manifests.metadata import PART_OF, RUNNER
from workflows.site import Cluster, Site
from workflows.terminal.problem import Problem
from workflows.terminal.target import Target, resolve

OURS = ",".join(f"{key}={value}" for key, value in PART_OF.items())
Place = tuple[str, str]
"""The namespace and name of a Cluster."""


def policies_or_bindings(client: Client, site: Site, kind: Kind) -> list[Reference]:
    """Return the policies or the bindings of this installation. Their names are PURPOSE.NAMESPACE[.CLUSTER].

    They are listed, and not taken from the config file, because an earlier config file may have had more.
    """
    namespace_by_object = {}
    for reference in objects.listed(client, kind, EVERYWHERE, OURS):
        if "." in reference.name:
            namespace_by_object[reference] = reference.name.split(".")[1]

    # A namespace that the config file omits still belongs to this installation if our runs have access to it.
    namespaces = set(site.namespaces)
    for unlisted in set(namespace_by_object.values()) - namespaces:
        if _find_run_namespace(client, unlisted) == site.argo.namespace:
            namespaces.add(unlisted)
    return [reference for reference, namespace in namespace_by_object.items() if namespace in namespaces]


def _find_run_namespace(client: Client, namespace: str) -> str:
    """Return the namespace of the runs that have access to this cluster namespace, or "" if none have."""
    binding = objects.get(client, Reference("rbac.authorization.k8s.io/v1", "RoleBinding", namespace, RUNNER))
    subjects = items(binding or {}, "subjects")
    return text(subjects[0], "namespace") if subjects else ""


def gated(client: Client, site: Site) -> set[Place]:
    """Return the Clusters that exist and have a gate of this installation. Raise `Problem` unless `site` lists them."""
    gated_clusters = set()
    for binding in policies_or_bindings(client, site, BINDING):
        parts = binding.name.split(".", 2)
        if len(parts) < 3:
            continue  # this binding concerns a whole namespace
        _, namespace, name = parts
        if exists(client, namespace, name):
            gated_clusters.add((namespace, name))

    listed_clusters = {(cluster.namespace, cluster.name) for cluster in site.clusters}
    omitted_clusters = sorted(f"{namespace}/{name}" for namespace, name in gated_clusters - listed_clusters)
    if omitted_clusters:
        cause = f"this installation also gates {few(omitted_clusters)}, which the config file does not list"
        advice = "use the installation's own rollout.yaml, or add each to `clusters`; `enforce: false` ends a gate"
        raise Problem(Exit.REFUSED, f"{cause}. Nothing was changed. Next: {advice}")
    return gated_clusters


def exists(client: Client, namespace: str, name: str) -> bool:
    try:
        client.get(CLUSTER, namespace, name)
    except NotFound:
        return False
    return True


def require_rest(client: Client, site: Site, cluster: Cluster) -> None:
    """Raise `Problem` if machines of the cluster could go once its gate is gone."""
    situation = reader(client, target(site, cluster)).poll()
    if reasons := held_changes(situation.poll.snapshot):
        cause = f"{cluster.namespace}/{cluster.name} is not at rest, and without the gate its machines could go at once"
        advice = f"finish or revert the change; see {cli_hint('explain', cluster.name, cluster.namespace)}"
        lines = "\n  ".join([f"{cause}:", *reasons])
        raise Problem(Exit.REFUSED, f"{lines}\nNext: {advice}")


def require_safe_apply(client: Client, facts: Facts) -> list[str]:
    """Raise `Problem` if the config file could release a held machine. Return a warning for each gate that it ends."""
    site = facts.site
    gated_clusters = gated(client, site)
    warnings = []
    for cluster in site.clusters:
        if (cluster.namespace, cluster.name) not in gated_clusters:
            continue
        if site.enforces(cluster):
            _require_held_control_plane(client, facts, cluster)
        else:
            require_rest(client, site, cluster)
            warnings.append(f"warning: {cluster.namespace}/{cluster.name} is gated now, and will no longer be")
    return warnings


def _require_held_control_plane(client: Client, facts: Facts, cluster: Cluster) -> None:
    """Raise `Problem` if the config file would by mistake release a control plane that has a pending change.

    For example, with a wrong `controlPlaneServiceAccount` the policy would no longer match the provider's requests.
    """
    try:
        gap = control_plane_gap(facts, cluster, applied=False)
    except KubeError:  # the summary of the config file already tells the operator that this is unknown
        return
    if gap is None or not gap.is_fault:
        return

    situation = reader(client, target(facts.site, cluster)).poll()
    is_ungated_already = any(existing.pool.scope is gap.pool.scope for existing in situation.gaps)
    if is_ungated_already:
        return
    if reasons := held_changes(situation.poll.snapshot):
        cause = f"with this config file, {gap}. {cluster.namespace}/{cluster.name} is not at rest"
        lines = "\n  ".join([f"{cause}, so its machines could go at once:", *reasons])
        raise Problem(Exit.REFUSED, f"{lines}\nNothing was changed. Next: {gap.fix}")


def target(site: Site, cluster: Cluster) -> Target:
    return resolve(site, None, {"clusterName": cluster.name, "clusterNamespace": cluster.namespace, "scope": "all"})
