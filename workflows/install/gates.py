"""The gates that are installed already, and the checks that keep `install` and `uninstall` from releasing a machine.

The clusters of a namespace share a policy, and those of an installation share a template. So a config file that omits a
cluster ends its gate, or leaves it without runs.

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
    namespace_of = {}
    for reference in objects.listed(client, kind, EVERYWHERE, OURS):
        if "." in reference.name:
            namespace_of[reference] = reference.name.split(".")[1]
    namespaces = set(site.namespaces)
    for unlisted in set(namespace_of.values()) - namespaces:
        if _runs_namespace(client, unlisted) == site.argo.namespace:
            namespaces.add(unlisted)
    return [reference for reference, namespace in namespace_of.items() if namespace in namespaces]


def _runs_namespace(client: Client, namespace: str) -> str:
    """Return where the runs of a namespace's clusters are, or "" if none have access to it."""
    binding = objects.get(client, Reference("rbac.authorization.k8s.io/v1", "RoleBinding", namespace, RUNNER))
    subjects = items(binding or {}, "subjects")
    return text(subjects[0], "namespace") if subjects else ""


def gated(client: Client, site: Site) -> set[Place]:
    """Return the Clusters that exist and have a gate of this installation. Raise Problem unless `site` lists them."""
    gated_clusters = set()
    for binding in policies_or_bindings(client, site, BINDING):
        parts = binding.name.split(".", 2)
        if len(parts) < 3:
            continue  # this binding concerns a whole namespace
        _, namespace, name = parts
        if exists(client, namespace, name):
            gated_clusters.add((namespace, name))
    listed = {(cluster.namespace, cluster.name) for cluster in site.clusters}
    omitted = sorted(f"{namespace}/{name}" for namespace, name in gated_clusters - listed)
    if omitted:
        cause = f"this installation also gates {few(omitted)}, which the config file does not list. Nothing was changed"
        advice = "use the installation's own rollout.yaml, or add each to `clusters`; `enforce: false` ends a gate"
        raise Problem(Exit.REFUSED, f"{cause}. Next: {advice}")
    return gated_clusters


def exists(client: Client, namespace: str, name: str) -> bool:
    try:
        client.get(CLUSTER, namespace, name)
    except NotFound:
        return False
    return True


def require_rest(client: Client, site: Site, cluster: Cluster) -> None:
    """Raise Problem if machines of the cluster could go once its gate is gone."""
    situation = reader(client, target(site, cluster)).poll()
    if reasons := held_changes(situation.poll.snapshot):
        cause = f"{cluster.namespace}/{cluster.name} is not at rest, and without the gate its machines could go at once"
        advice = f"finish or revert the change; see {cli_hint('explain', cluster.name, cluster.namespace)}"
        raise Problem(Exit.REFUSED, "\n  ".join([f"{cause}:", *reasons]) + f"\nNext: {advice}")


def require_safe_apply(client: Client, facts: Facts) -> list[str]:
    """Raise Problem if the config file could release a held machine. Return a warning for each gate that it ends."""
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
    """Raise Problem if a wrong key would end the gate of a control plane while its cluster is not at rest."""
    try:
        gap = control_plane_gap(facts, cluster, applied=False)
    except KubeError:  # the summary of the config file already tells the operator that this is unknown
        return
    if gap is None or not gap.is_fault:
        return
    situation = reader(client, target(facts.site, cluster)).poll()
    if any(existing.pool.scope is gap.pool.scope for existing in situation.gaps):  # it is not held now either
        return
    if reasons := held_changes(situation.poll.snapshot):
        cause = f"with this config file, {gap}. {cluster.namespace}/{cluster.name} is not at rest"
        lines = "\n  ".join([f"{cause}, so its machines could go at once:", *reasons])
        raise Problem(Exit.REFUSED, f"{lines}\nNothing was changed. Next: {gap.fix}")


def target(site: Site, cluster: Cluster) -> Target:
    return resolve(site, None, {"clusterName": cluster.name, "clusterNamespace": cluster.namespace, "scope": "all"})
