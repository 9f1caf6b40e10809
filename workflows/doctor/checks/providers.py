"""Checks that each cluster's control-plane provider is the configured one and can be gated."""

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
from guards.kube.fields import label, text
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.shared.naming import CLUSTER_LABEL, policy_name
from guards.talos.versions import minor
from workflows.doctor.checks.installed import GRANT
from workflows.doctor.checks.programs import running
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import DEPLOYMENT, EVERYWHERE, POLICY, SERVICE_ACCOUNT
from workflows.doctor.rows import Mark, Row, bad, good, unknown
from workflows.holding.deployments import Controller, container_of, controller_of, dotted, provider_deployments
from workflows.holding.gaps import EXPORT, Evidence, Gap, Subject, annotations_of, gap_of
from workflows.holding.policy import Policy, read_policy
from workflows.site import Cluster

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


def control_plane_gap(facts: Facts, cluster: Cluster, *, applied: bool) -> Gap | None:
    """Return why the applied policy, or the one to be exported, cannot hold the control plane. Raises KubeError."""
    site, adapter = facts.site, live_adapter(facts, cluster)
    item = facts.get(CLUSTER, cluster.namespace, cluster.name)
    kind, name = (text(item or {}, "spec", "controlPlaneRef", key) for key in ("kind", "name"))
    pool = Subject(kind or "its control plane", name, Scope.CONTROL_PLANE, (adapter.provider,) if adapter else ())
    evidence = Evidence(configured=(site.provider_of(cluster),), exempt=cluster.exempt.keys)
    if item is None:
        return gap_of(pool, replace(evidence, inactive="the Cluster does not exist"))
    if (gap := gap_of(pool, evidence)) or adapter is None:  # the rest may be unreadable
        return gap
    machines = [m for m in facts.all(MACHINE, cluster.namespace) if label(m, CLUSTER_LABEL) == cluster.name]
    evidence = replace(evidence, annotations=annotations_of(machines), controllers=_running(facts, cluster, adapter))
    if (account := site.service_account_of(cluster)) and isinstance(adapter.gate, DeleteGate):
        is_missing = not evidence.controllers and facts.get(SERVICE_ACCOUNT, *account.split("/")) is None
        evidence = replace(
            evidence, policy=Policy(account=account, hook=adapter.gate.hook), is_account_missing=is_missing
        )
    if applied and (policy := facts.get(POLICY, EVERYWHERE, policy_name(cluster.namespace))):
        return gap_of(pool, evidence) or gap_of(pool, replace(evidence, policy=read_policy(policy, cluster.name)))
    return gap_of(pool, evidence)


def gateable(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    where, adapter = f"{cluster.namespace}/{cluster.name}", facts.site.adapter_of(cluster)
    if cluster.exempt.control_plane:
        yield good(f"{where}: not needed, its control plane is exempt")
    elif gap := control_plane_gap(facts, cluster, applied=True):
        yield Row(Mark.BAD if gap.is_fault else Mark.UNKNOWN, str(gap), gap.fix, gap.upgrade).about(where)
    elif adapter:
        rows = [*controller_rows(adapter, _running(facts, cluster, adapter)), *_applied_account(facts, cluster)]
        yield from (row.about(where) for row in rows)


def _applied_account(facts: Facts, cluster: Cluster) -> Iterator[Row]:
    account, policy = (
        facts.site.service_account_of(cluster),
        facts.get(POLICY, EVERYWHERE, policy_name(cluster.namespace)),
    )
    if account and policy and read_policy(policy, cluster.name).account != account:
        yield bad(f"the applied policy does not hold ServiceAccount {account}", f"capi-rollout export && {GRANT}")


def of_watched_clusters(facts: Facts) -> Iterator[Row]:
    """Warn about a release that keeps a cluster in watch mode."""
    for cluster in facts.site.clusters:
        adapter = facts.site.adapter_of(cluster)
        if adapter and isinstance(adapter.gate, AnnotationGate) and not facts.site.enforces(cluster):
            pool = Subject(adapter.kind.name, "", Scope.CONTROL_PLANE, (adapter.provider,))
            gap = gap_of(pool, Evidence(controllers=_running(facts, cluster, adapter)))
            if gap and gap.upgrade:
                row = Row(Mark.UNKNOWN, f"{pool} {gap.cause}", gap.fix, gap.upgrade)
                yield row.about(f"{cluster.namespace}/{cluster.name}")


def _running(facts: Facts, cluster: Cluster, adapter: Adapter) -> tuple[Controller, ...]:
    deployments = provider_deployments(adapter, facts.all(DEPLOYMENT, EVERYWHERE), cluster.namespace)
    return tuple(controller_of(deployment, adapter) for deployment in deployments)


def controller_rows(adapter: Adapter, running: tuple[Controller, ...]) -> Iterator[Row]:
    """For a provider without a gap, yield what shows that the gate holds it, or what is missing to show that."""
    if not running:
        yield unknown(f"no Deployment runs {adapter.image}; it may not be gated")
    for controller in running:
        if isinstance(adapter.gate, DeleteGate) and controller.account:
            yield good(f"{controller.name} runs as {controller.account}")
        elif isinstance(adapter.gate, DeleteGate):
            yield unknown(f"{controller.name} authenticates with --kubeconfig, so it may not be gated")
        elif controller.version:
            yield good(f"{adapter.kind} provider {dotted(controller.version)}")
        else:
            yield unknown(f"the image of {controller.name} has no version; it may not be gated")
