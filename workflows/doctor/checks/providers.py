"""Checks that each cluster's control-plane provider is the configured one and can be gated."""

import json
import re
from collections.abc import Iterator
from dataclasses import replace

from guards.judge.talos import releases
from guards.judge.talos.releases import PROVIDER_IMAGE
from guards.kube.access import CLUSTER, MACHINE
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, AnnotationGate, DeleteGate
from guards.kube.capi.control_planes.served import first_served
from guards.kube.capi.control_planes.talos import Talos
from guards.kube.errors import NotServed
from guards.kube.fields import annotation, describe, label, text
from guards.kube.ports import Object
from guards.shared.naming import CLUSTER_LABEL, CONTROL_PLANE_LABEL, policy_name
from guards.talos.versions import minor
from workflows.doctor.checks.installed import GRANT
from workflows.doctor.checks.programs import dotted, running, version_of
from workflows.doctor.controllers import container_of, option
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import DEPLOYMENT, EVERYWHERE, POLICY, SERVICE_ACCOUNT
from workflows.doctor.rows import Mark, Row, bad, good, too_old, unknown
from workflows.site import Cluster

EXPORT = "in rollout.yaml, then capi-rollout export"
_DEPLOYMENTS = "kubectl get deployments -A -o wide"


def clusters(facts: Facts) -> Iterator[Row]:
    """Check that each configured Cluster exists and has the configured control plane.

    This also detects a wrong context, because a workload cluster has no Clusters.
    """
    for cluster in facts.site.clusters:
        name = f"{cluster.namespace}/{cluster.name}"
        found = facts.get(CLUSTER, cluster.namespace, cluster.name)
        if found is None:
            yield bad(f"Cluster {name} does not exist; is {facts.context} the management cluster?")
            continue
        try:
            yield _control_plane(facts, cluster, found)
        except NotServed as error:
            yield bad(f"Cluster {name}: {error}")


def _control_plane(facts: Facts, cluster: Cluster, found: Object) -> Row:
    where, configured = f"{cluster.namespace}/{cluster.name}", facts.site.provider_of(cluster)
    kind, name = (text(found, "spec", "controlPlaneRef", key) for key in ("kind", "name"))
    adapter = live_adapter(facts, cluster)
    live = adapter.provider if adapter else registry.OTHER
    seen = f"{kind} {name}" if adapter else registry.unsupported(kind) if kind else "no control plane"
    if live != configured:
        fix = f"set controlPlaneProvider: {live} {EXPORT}"
        return bad(f"Cluster {where}: {seen}, but controlPlaneProvider is {configured}", fix)
    if adapter is None:
        submit = f"capi-rollout submit --cluster {where} --scope workers"
        return unknown(f"{where}: {seen}; only its workers are rolled out", submit)
    named = [each for each in facts.all(adapter.kind, cluster.namespace) if text(each, "metadata", "name") == name]
    if not named:
        return bad(f"Cluster {where} has no {seen}")
    if adapter.labelled and label(named[0], CLUSTER_LABEL) != cluster.name:
        return bad(f"Cluster {where} has no {kind} with the label {CLUSTER_LABEL}")
    return good(f"{where}, {seen}")


def live_adapter(facts: Facts, cluster: Cluster) -> Adapter | None:
    """Return the provider adapter that reads this Cluster's actual control-plane kind, or None if the kind is
    unsupported.
    """

    def served(adapter: Adapter) -> Adapter:
        facts.all(adapter.kind, cluster.namespace)
        return adapter

    kind = text(facts.get(CLUSTER, cluster.namespace, cluster.name) or {}, "spec", "controlPlaneRef", "kind")
    return first_served(registry.of_kind(kind), served) if registry.of_kind(kind) else None


def talos(facts: Facts) -> Iterator[Row]:
    used = [each for each in facts.adapters if isinstance(each, Talos)]
    for adapter in used:
        yield good(", ".join(f"{kind} {facts.version(kind)}" for kind in adapter.kinds))
    if not used:
        yield good("not needed: no cluster uses them")
    elif image := facts.site.preconditions.talosctl:
        yield _talosctl(facts, image.tag)


def _talosctl(facts: Facts, tag: str) -> Row:
    """Check that talosctl accepts no key that the bootstrap provider, which parses the patches, does not know."""
    images = (text(container_of(each, PROVIDER_IMAGE) or {}, "image") for each in running(facts, PROVIDER_IMAGE))
    provider, own = min(filter(None, map(releases.built_on, images)), default=None), minor(tag)
    if provider is None or own is None:
        which = f"talosctl {tag}" if provider else "the bootstrap provider's image"
        return unknown(f"the Talos version of {which} is unknown, so they are not compared", _DEPLOYMENTS)
    seen = f"talosctl {tag}; the bootstrap provider is built on Talos {releases.label(provider)}"
    fix = f"upgrade the provider, or set preconditions.talosctl.tag to a {releases.label(provider)} release {EXPORT}"
    return unknown(f"{seen}, and may refuse a patch that talosctl accepts", fix) if own > provider else good(seen)


def gateable(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    where, adapter = f"{cluster.namespace}/{cluster.name}", live_adapter(facts, cluster)
    configured = facts.site.provider_of(cluster)
    if cluster.exempt.control_plane:
        yield good(f"{where}: not needed, its control plane is exempt")
        return
    if (live := adapter.provider if adapter else registry.OTHER) != configured:
        fix = f"set controlPlaneProvider: {live} {EXPORT}"
        yield bad(f"{where}: the gate is exported for {configured}, and does not hold its provider {live}", fix)
        return
    if adapter is None:
        yield unknown(f"{where}: its control plane is not supported and is not gated; only its workers are")
        return
    machines = [m for m in facts.all(MACHINE, cluster.namespace) if label(m, CLUSTER_LABEL) == cluster.name]
    found = controllers(adapter, facts.all(DEPLOYMENT, EVERYWHERE), cluster.namespace)
    rows = list(provider_rows(adapter, machines, found))
    if account := facts.site.service_account_of(cluster):
        rows += _account(facts, cluster, account, found)
    yield from (replace(row, seen=f"{where}: {row.seen}") for row in rows)


def of_watched_clusters(facts: Facts) -> Iterator[Row]:
    """Warn about a release that keeps a cluster in watch mode."""
    for cluster in facts.site.clusters:
        adapter = facts.site.adapter_of(cluster)
        if adapter and isinstance(adapter.gate, AnnotationGate) and not facts.site.enforces(cluster):
            for deployment in controllers(adapter, facts.all(DEPLOYMENT, EVERYWHERE), cluster.namespace):
                if (row := _release(adapter, adapter.gate, deployment)).upgrade:
                    yield replace(row, mark=Mark.UNKNOWN, seen=f"{cluster.namespace}/{cluster.name}: {row.seen}")


def controllers(adapter: Adapter, deployments: list[Object], namespace: str) -> list[Object]:
    """Return the Deployments of the provider that reconcile this namespace."""
    found = (each for each in deployments if container_of(each, adapter.image))
    return [each for each in found if option(each, "namespace", image=adapter.image) in ("", namespace)]


def account_of(deployment: Object) -> str:
    """Return the ServiceAccount of the Deployment's pods as NAMESPACE/NAME."""
    name = text(deployment, "spec", "template", "spec", "serviceAccountName") or "default"
    return f"{text(deployment, 'metadata', 'namespace')}/{name}"


def provider_rows(adapter: Adapter, machines: list[Object], found: list[Object]) -> Iterator[Row]:
    """Check whether the admission gate can block this control-plane provider from removing Machines.

    `found` are the provider's controller Deployments.
    """
    if adapter.gate is None:
        yield bad(f"the provider {adapter.provider} cannot be gated")
    elif isinstance(adapter.gate, DeleteGate):
        yield from _hooks(adapter.gate, machines)
    elif any(annotation(machine, hook) is not None for hook in _hooks_of_kind(adapter) for machine in machines):
        yield bad("its provider deletes a Machine before it sets etcd-leaving and cannot be gated")
    else:
        yield from (_release(adapter, adapter.gate, each) for each in found)
    if adapter.gate and not found:
        yield unknown(f"no Deployment runs {adapter.image}; it may not be gated")


def _hooks_of_kind(adapter: Adapter) -> list[str]:
    return [each.gate.hook for each in registry.of_kind(adapter.kind.name) if isinstance(each.gate, DeleteGate)]


def _hooks(gate: DeleteGate, machines: list[Object]) -> Iterator[Row]:
    for machine in machines:
        living = label(machine, CONTROL_PLANE_LABEL) is not None and not text(machine, "metadata", "deletionTimestamp")
        if living and annotation(machine, gate.hook) is None:
            yield bad(f"{describe(machine)} lacks the annotation {gate.hook}, so the gate does not hold its deletion")


def _release(adapter: Adapter, gate: AnnotationGate, deployment: Object) -> Row:
    version, (first, unknown_from) = version_of(deployment, adapter.image), gate.releases
    if version is None:
        return unknown(f"the image of {describe(deployment)} has no version; it may not be gated")
    seen = f"{adapter.kind} provider {'.'.join(map(str, version))}"
    if version < first:
        command = f"clusterctl upgrade apply --control-plane talos:v{dotted(first)}"
        upgrade = f"Upgrade the Talos control-plane provider from {dotted(version)} to {dotted(first)}: {command}"
        cause = f"{seen} removes the etcd member before any API write and cannot be gated; {dotted(first)} can"
        return too_old(cause, upgrade)
    if version >= unknown_from:
        return bad(f"{seen} is not known to set etcd-leaving first, so the gate cannot be relied on")
    return good(seen)


def _account(facts: Facts, cluster: Cluster, account: str, found: list[Object]) -> Iterator[Row]:
    """Check that the control-plane provider runs as the ServiceAccount whose Machine deletions the admission policy
    restricts.

    If it runs as any other, the gate appears active but blocks nothing.
    """
    namespace, _, name = account.partition("/")
    policy = facts.get(POLICY, EVERYWHERE, policy_name(cluster.namespace))
    users = re.findall(r"system:serviceaccount:([\w-]+):([\w.-]+)", json.dumps((policy or {}).get("spec")))
    if policy and (namespace, name) not in users:
        fix = f"capi-rollout export && {GRANT}"
        yield bad(f"the applied policy does not hold ServiceAccount {account}", fix)
    if not found and facts.get(SERVICE_ACCOUNT, namespace, name) is None:
        fix = f"set controlPlaneServiceAccount {EXPORT}"
        yield bad(f"ServiceAccount {account} does not exist, so the gate does not hold the provider", fix)
    adapter = facts.site.adapter_of(cluster)
    for each in found:
        if adapter and option(each, "kubeconfig", image=adapter.image):
            yield unknown(f"{describe(each)} authenticates with --kubeconfig, perhaps not as {account}")
        elif account_of(each) != account:
            fix = f"set controlPlaneServiceAccount: {account_of(each)} {EXPORT}"
            yield bad(f"{describe(each)} runs as {account_of(each)}, but the gate holds {account}", fix)
        else:
            yield good(f"{describe(each)} runs as {account}")
