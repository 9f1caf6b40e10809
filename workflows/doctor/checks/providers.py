"""Check that the context leads to the management cluster that rollout.yaml describes: its Clusters and providers.

An `Adapter` describes one supported kind of control plane. A cluster with any other kind must be configured with
`OTHER_PROVIDER`, and only its workers are rolled out.
"""

from collections.abc import Iterator

from guards.judge.talos import releases
from guards.judge.talos.releases import PROVIDER_IMAGE
from guards.kube.access import CLUSTER
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.identity import UNCLEAR_PROVIDER_HINT
from guards.kube.capi.control_planes.talos import TalosAdapter
from guards.kube.errors import NotServed
from guards.kube.fields import get_label, get_str
from guards.kube.ports import Object
from guards.shared.naming import CLUSTER_LABEL
from guards.shared.versions import Version, parse_minor_version
from workflows.doctor.checks.programs import find_deployments
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.holding.deployments import find_container
from workflows.holding.evidence import APPLY_HINT
from workflows.manifests.talosctl_image import talosctl_image
from workflows.site import Cluster

_LIST_DEPLOYMENTS = "kubectl get deployments -A -o wide"


def check_context(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that all files in $KUBECONFIG set the same current context.

    If they differ, kubectl follows the first file, but Python's official client follows the last.
    """
    if facts.overridden_contexts:
        other_context = facts.overridden_contexts[-1]
        yield failure_row(
            f"kubectl uses {facts.context_name}; other programs may use {other_context}: $KUBECONFIG has both"
        )
    else:
        yield good(facts.context_name)


def check_clusters(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that each configured Cluster exists and has the configured control plane.

    This also detects a wrong context, because a workload cluster has no Clusters.
    """
    for cluster in facts.site.clusters:
        name = f"{cluster.namespace}/{cluster.name}"
        live_cluster = facts.get(CLUSTER, cluster.namespace, cluster.name)
        if live_cluster is None:
            yield failure_row(f"Cluster {name} does not exist; is {facts.context_name} the management cluster?")
            continue
        try:
            yield _check_control_plane(facts, cluster, live_cluster)
        except NotServed as error:
            yield failure_row(f"Cluster {name}: {error}")


def _check_control_plane(facts: DoctorFacts, cluster: Cluster, live_cluster: Object) -> ResultRow:
    """Check that the control plane which the Cluster references exists, and belongs to the configured provider."""
    cluster_name = f"{cluster.namespace}/{cluster.name}"
    configured = facts.site.covered_provider_of(cluster)
    kind = get_str(live_cluster, "spec", "controlPlaneRef", "kind")
    name = get_str(live_cluster, "spec", "controlPlaneRef", "name")
    adapter, doubt = facts.identity_of(cluster) or (None, "")
    live_provider = adapter.provider if adapter else registry.OTHER_PROVIDER
    fix = f"set controlPlaneProvider: {live_provider} {APPLY_HINT}"

    if adapter is None:
        problem = registry.unsupported_kind_message(kind) if kind else "no control plane"
        if configured == registry.ANY_PROVIDER:
            return failure_row(f"Cluster {cluster_name}: {problem}, so the gate holds only its workers", fix)
        if live_provider != configured:
            return failure_row(f"Cluster {cluster_name}: {problem}, but controlPlaneProvider is {configured}", fix)
        submit = f"capi-rollout submit --cluster {cluster_name} --scope workers"
        return warning_row(f"{cluster_name}: {problem}; only its workers are rolled out", submit)

    control_planes = facts.list_objects(adapter.kind, cluster.namespace)
    matches = [candidate for candidate in control_planes if get_str(candidate, "metadata", "name") == name]
    if not matches:
        return failure_row(f"Cluster {cluster_name} has no {kind} {name}")
    if doubt:
        return failure_row(f"Cluster {cluster_name}: {kind} {name}: {doubt}", UNCLEAR_PROVIDER_HINT)
    if configured not in (live_provider, registry.ANY_PROVIDER):
        return failure_row(f"Cluster {cluster_name}: {kind} {name}, but controlPlaneProvider is {configured}", fix)
    # Some kinds of control plane name their Cluster in a label. The others use an owner reference.
    if adapter.labelled and get_label(matches[0], CLUSTER_LABEL) != cluster.name:
        return failure_row(f"Cluster {cluster_name} has no {kind} with the label {CLUSTER_LABEL}")
    return good(f"{cluster_name}, {kind} {name}")


def check_talos_providers(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Report the API versions of the Talos providers, and check the bootstrap provider's release."""
    talos_adapters = [adapter for adapter in facts.adapters if isinstance(adapter, TalosAdapter)]
    for adapter in talos_adapters:
        yield good(", ".join(f"{kind} {facts.served_version(kind)}" for kind in adapter.kinds))
    if talos_adapters:
        yield from _check_bootstrap_provider(facts)
    else:
        yield good("not needed: no cluster uses them")


def _check_bootstrap_provider(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn of a release whose Talos version is unknown, or else compare a configured talosctl with that version."""
    images = []
    for deployment in find_deployments(facts, PROVIDER_IMAGE):
        images.append(get_str(find_container(deployment, PROVIDER_IMAGE) or {}, "image"))
    installed = releases.find_provider_releases(images)
    talos_by_release = {release: releases.talos_of_provider(release) for release in sorted(installed)}
    unknown = [releases.describe_unknown_provider(release) for release, talos in talos_by_release.items() if not talos]
    if unknown:
        advice = "upgrade capi-rollout, or set talosVersion in each pool"
        yield warning_row("; ".join((*unknown, advice)), _LIST_DEPLOYMENTS)
    elif image := talosctl_image(facts.site):
        yield _check_talosctl([talos for talos in talos_by_release.values() if talos], image.tag)


def _check_talosctl(versions: list[Version], tag: str) -> ResultRow:
    """Warn if talosctl is newer than the Talos release on which the bootstrap provider is built.

    Runs validate config patches with talosctl. A newer one may accept a key that the provider then rejects.
    """
    talosctl_version = parse_minor_version(tag)
    if not versions:
        message = "the Talos version of the bootstrap provider's image is unknown, so they are not compared"
        return warning_row(message, _LIST_DEPLOYMENTS)
    if talosctl_version is None:
        message = f"the Talos version of talosctl {tag} is unknown, so they are not compared"
        return warning_row(message, _LIST_DEPLOYMENTS)

    oldest = min(versions)
    provider_release = oldest.tag
    message = f"talosctl {tag}; the bootstrap provider is built on Talos {provider_release}"
    if talosctl_version <= oldest:
        return good(message)
    fix = f"upgrade the provider, or set preconditions.talosctl.tag to a {provider_release} release {APPLY_HINT}"
    return warning_row(f"{message}, and may refuse a patch that talosctl accepts", fix)
