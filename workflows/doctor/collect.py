"""Collection of the cluster data that the `doctor` checks need. One failed query does not affect the others."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TypeVar

from guards.core.permits import Gate
from guards.kube.access import (
    CLAIM,
    CLUSTER,
    LEASE,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    MACHINE_SET,
    ROLLOUT_PERMIT,
    WORKFLOW,
    WORKFLOW_TEMPLATE_KIND,
    Kind,
)
from guards.kube.api.client import Client
from guards.kube.api.permissions import missing_permissions
from guards.kube.capi.control_planes import registry
from guards.kube.errors import Invalid, KubeError, Malformed
from guards.kube.fields import items, text
from guards.kube.permits import PolicyProblem, enforcement, with_status
from guards.kube.ports import ManagementCluster, Object
from guards.shared.hooks import Phase
from guards.shared.naming import WORKFLOW_TEMPLATE, binding_name, lease_name, permit_name, policy_name
from guards.storage.volumes import NODE, local_volumes
from workflows.doctor import access, undrained, volumes
from workflows.doctor.controllers import IMAGE, config_map_of
from workflows.doctor.dependencies import claims_of, config_maps_of, dependencies
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import (
    BINDING,
    CLUSTER_TEMPLATE,
    CONFIG_MAP,
    CRON_WORKFLOW,
    DEPLOYMENT,
    EVENT_BUS,
    EVENT_SOURCE,
    EVERYWHERE,
    NAMESPACE,
    POD,
    POLICY,
    SECRET,
    SENSOR,
    SERVICE_ACCOUNT,
    STORAGE_CLASS,
)
from workflows.holding.deployments import container_of
from workflows.live.checks import try_checks
from workflows.live.mode import Liveness, Proof, prove
from workflows.manifests import backstop, rbac, settings
from workflows.manifests.admission import objects, protection
from workflows.manifests.hook_needs import Need, needs_of
from workflows.manifests.metadata import BACKSTOP
from workflows.sensor import NAME as TRIGGER
from workflows.sensor import names
from workflows.site import Site, strict
from workflows.site.check_levels import checks_of
from workflows.site.storage_expansion import StorageHook

T = TypeVar("T")
Place = tuple[Kind, str, str]


def look(client: Client, site: Site) -> Facts:
    """Query the management cluster for all the data that the `doctor` checks need.

    Raise KubeError if an initial discovery request, which any API server answers, fails.
    """
    facts = read(client, site)
    return replace(
        facts,
        denied={account: _answer(partial(_denied, client, site, account)) for account in accounts(site)},
        access=access.review(client, site),
        volumes=volumes.surveys(client, site),
        undrained=undrained.surveys(client, facts),
        health_checks=try_checks(
            client, site.argo.namespace, ((c.namespace, c.name, k) for c in site.enforced for k in checks_of(site, c))
        ),
        proofs={
            (c.namespace, c.name): _answer(partial(_prove_gate, client, c.namespace, c.name)) for c in site.enforced
        },
        protections={
            (c.namespace, c.name): _answer(partial(prove, client, c.namespace, c.name, _probe_protection))
            for c in filter(site.protects, site.clusters)
        },
    )


def read(client: Client, site: Site, template: Object | None = None) -> Facts:
    """Return only the stored objects: no permission is reviewed, no write tried and no workload cluster contacted.

    `template` is a WorkflowTemplate that is about to be applied. It takes the place of the stored one.
    """
    client.served_version(LEASE)
    clusters = {
        (CLUSTER, each.namespace, each.name): _answer(partial(client.get, CLUSTER, each.namespace, each.name))
        for each in site.clusters
    }
    many = {
        (kind, namespace): _answer(partial(_listed, client, kind, namespace, labels))
        for kind, namespace, labels in (*_many(site), *_control_planes(site, clusters.values()))
    }

    def fetched(places: Iterable[Place]) -> dict[Place, Object | KubeError]:
        return {place: _answer(partial(client.get, *place)) for place in dict.fromkeys(places)}

    single = clusters | fetched((*_single(site), *_controller_config_maps(many[DEPLOYMENT, EVERYWHERE])))
    if template:
        single[WORKFLOW_TEMPLATE_KIND, site.argo.namespace, WORKFLOW_TEMPLATE] = template
    needs = [need for _, need in hook_needs(site, single)]
    single |= fetched((need.kind, site.argo.namespace, need.name) for need in needs)
    if any(need.kind is CLAIM for need in needs):
        many[STORAGE_CLASS, EVERYWHERE] = _answer(partial(client.list, STORAGE_CLASS, EVERYWHERE, "", dict))
    facts = Facts(
        site=site,
        now=client.now(),
        context=client.connection.context,
        overruled=client.connection.overruled,
        served={kind: _answer(partial(client.served_version, kind)) for kind in _served(site)},
        single=single,
        many=many,
        denied={},
        proofs={},
    )
    with suppress(KubeError):  # the check `self-managed` meets the same error, and reports it
        if facts.self_managed_cluster():
            return _with_dependencies(client, facts)
    return facts


def _with_dependencies(client: Client, facts: Facts) -> Facts:
    """Add the ConfigMaps and volumes that could tie a controller to one Node."""
    single = dict(facts.single)
    claims = []
    for deployment in dependencies(facts.all(DEPLOYMENT, EVERYWHERE)):
        with suppress(Malformed):  # the other Deployments are still checked
            for use in config_maps_of(deployment):
                place = CONFIG_MAP, text(deployment, "metadata", "namespace"), use.name
                if place not in single:
                    single[place] = _answer(partial(client.get, *place))
            claims += claims_of(deployment)
    if claims:
        facts = replace(facts, local_volumes=_answer(partial(local_volumes, client)))
    return replace(facts, single=single)


def _listed(client: Client, kind: Kind, namespace: str, labels: str) -> list[Object]:
    """Return the objects with their `kind`, which the API server omits in lists of its built-in kinds."""
    return client.list(kind, namespace, labels, lambda each: {"kind": kind.name} | each)


def _expiry_problem(client: Client, gate: Gate) -> PolicyProblem | None:
    reason = enforcement(client, client, gate).no_expiry
    return PolicyProblem(reason) if reason else None


def _prove_gate(client: Client, namespace: str, name: str) -> Proof:
    """Test the gate's admission policy. If it is live, the proof's reason tells why permits do not expire, if so."""
    proof = prove(client, namespace, name)
    if proof.state is not Liveness.LIVE:
        return proof
    clock = prove(client, namespace, name, lambda _, gate: _expiry_problem(client, gate))
    return Proof(Liveness.LIVE, clock.reason) if clock.state is Liveness.DOWN else proof


def _probe_protection(cluster: ManagementCluster, gate: Gate) -> PolicyProblem | None:
    if gate.missing:
        return PolicyProblem(gate.missing)
    body = with_status(gate, {"message": protection.PROBE})
    try:
        cluster.update_status(ROLLOUT_PERMIT, body["metadata"]["namespace"], body, dry_run=True)
    except Invalid as error:
        if protection.PROBE in str(error):
            return None
        return PolicyProblem(f"the admission policy cannot be evaluated ({error})")
    return PolicyProblem("no admission policy rejected the probe")


def _answer(ask: Callable[[], T]) -> T | KubeError:
    try:
        return ask()
    except KubeError as error:
        return error


def _served(site: Site) -> set[Kind]:
    providers = (kind for each in site.namespaces for adapter in site.adapters_in(each) for kind in adapter.kinds)
    return {CLUSTER, WORKFLOW, EVENT_SOURCE, *providers}


def _control_planes(site: Site, found: Iterable[Object | KubeError]) -> set[tuple[Kind, str, str]]:
    """Return the (kind, namespace, label selector) queries that list each Cluster's control plane.

    They cover the configured kind and the kind that the Cluster actually references, in every supported API version.
    """
    lists = set()
    for cluster, live in zip(site.clusters, found, strict=True):
        adapters = [*filter(None, [site.adapter_of(cluster)])]
        if not isinstance(live, KubeError):
            with suppress(Malformed):
                adapters += registry.of_kind(text(live, "spec", "controlPlaneRef", "kind"))
        lists |= {(each.kind, cluster.namespace, "") for each in adapters}
    return lists


def _single(site: Site) -> Iterator[Place]:
    """Yield the kind, namespace and name of each object that `doctor` reads by its name."""
    for namespace in namespaces(site):
        yield NAMESPACE, EVERYWHERE, namespace
    for account in accounts(site):
        yield SERVICE_ACCOUNT, rbac.namespace_of(site, account), account
    for cluster in site.enforced:
        if provider_account := site.service_account_of(cluster):
            namespace, _, name = provider_account.partition("/")
            yield SERVICE_ACCOUNT, namespace, name
    for cluster in site.clusters:
        yield LEASE, cluster.namespace, lease_name(cluster.name)
    yield from _gate_objects(site)
    yield from _run_objects(site)


def _gate_objects(site: Site) -> Iterator[Place]:
    # A cluster that is no longer in enforce mode may have bindings left over.
    for cluster in site.clusters:
        yield BINDING, EVERYWHERE, binding_name(cluster.namespace, cluster.name)
    for cluster in site.clusters:
        if not site.enforces(cluster):
            yield BINDING, EVERYWHERE, protection.binding_name(cluster.namespace, cluster.name)
    for namespace in site.namespaces:
        for manifest in objects.protecting(site, namespace):
            kind = POLICY if manifest["kind"] == POLICY.name else BINDING
            yield kind, EVERYWHERE, manifest["metadata"]["name"]
    yield from {(POLICY, EVERYWHERE, policy_name(cluster.namespace)) for cluster in site.enforced}
    for cluster in site.enforced:
        yield ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name)
    for cluster in site.clusters:
        if site.is_strict(cluster):
            yield CLUSTER, cluster.namespace, cluster.name


def _run_objects(site: Site) -> Iterator[Place]:
    """Yield the templates, triggers and Secrets of runs."""
    argo = site.argo.namespace
    yield WORKFLOW_TEMPLATE_KIND, argo, WORKFLOW_TEMPLATE
    yield from {(kind, namespace, name) for kind, namespace, name, _ in references(site)}
    if site.events.enabled:
        yield EVENT_BUS, site.trigger_namespace, site.events.event_bus.name
        for kind, name in trigger_parts(site):
            yield kind, site.trigger_namespace, name
    yield CRON_WORKFLOW, argo, BACKSTOP
    kubeconfigs = {secret for cluster in site.clusters for secret in backstop.kubeconfig_secrets(site, cluster)}
    for name in filter(None, (*backstop.talos_secrets(site), *kubeconfigs, *site.notify_secrets, site.backstop_ping)):
        yield SECRET, argo, name
    for secret in site.pod_template.image_pull_secrets:
        yield SECRET, argo, secret.name


def _controller_config_maps(deployments: list[Object] | KubeError) -> Iterator[tuple[Kind, str, str]]:
    """Yield the kind, namespace and name of each Argo workflow controller's ConfigMap.

    A controller is skipped if its Deployment is unreadable or malformed. A `doctor` check reports that later.
    """
    for deployment in () if isinstance(deployments, KubeError) else deployments:
        with suppress(Malformed):
            if container_of(deployment, IMAGE):
                yield CONFIG_MAP, *config_map_of(deployment)


def _many(site: Site) -> Iterator[tuple[Kind, str, str]]:
    """Yield the kind, namespace and label selector of each list request that `doctor` sends to the API server."""
    yield DEPLOYMENT, EVERYWHERE, ""
    yield CONFIG_MAP, EVERYWHERE, "app.kubernetes.io/part-of=argocd"  # Argo CD itself requires this label
    if site.max_concurrent_clusters or settings.are_separate(site):
        yield CONFIG_MAP, site.argo.namespace, "app.kubernetes.io/part-of=capi-rollout"
    yield POD, site.argo.namespace, ""
    if site.events.enabled and site.trigger_namespace != site.argo.namespace:
        yield POD, site.trigger_namespace, ""
    yield WORKFLOW, site.argo.namespace, "capi-rollout/cluster"
    yield from ((MACHINE, namespace, "") for namespace in site.namespaces)
    yield from {(MACHINE_SET, cluster.namespace, "") for cluster in site.enforced}
    yield from {(MACHINE_DEPLOYMENT, each.namespace, "") for each in site.clusters if each.exempt.machine_deployments}
    held = (cluster.namespace for cluster in site.enforced if strict.held_pools(site, cluster))
    yield from {(kind, namespace, "") for namespace in held for kind in (MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK)}
    yield NODE, EVERYWHERE, ""


def namespaces(site: Site) -> list[str]:
    """Return the namespaces that must exist."""
    of_the_trigger = [site.trigger_namespace] if site.has_trigger else []
    return list(dict.fromkeys([site.argo.namespace, *of_the_trigger, *site.namespaces]))


def trigger_parts(site: Site) -> list[tuple[Kind, str]]:
    """Return the kind and name of each Argo Events Sensor and EventSource that `doctor` looks for in the cluster.

    The default Sensor and EventSource are always included, even if `export` does not generate them.
    """
    found = dict.fromkeys([(SENSOR.name, TRIGGER), *names(site), (EVENT_SOURCE.name, TRIGGER)])
    return [(SENSOR if kind == SENSOR.name else EVENT_SOURCE, name) for kind, name in found]


def references(site: Site) -> dict[tuple[Kind, str, str, str], str]:
    """Map each Argo template that a hook references by `templateRef` to that hook's name.

    Keys are (kind, namespace, name, template).
    """
    places = {True: (CLUSTER_TEMPLATE, EVERYWHERE), False: (WORKFLOW_TEMPLATE_KIND, site.argo.namespace)}
    return {
        (*places[ref.cluster_scope], ref.name, ref.template): hook.name
        for phase in Phase
        for hook in site.hooks_in(phase)
        if (ref := hook.template_ref)
    }


def hook_needs(site: Site, single: Mapping[Place, Object | KubeError]) -> Iterator[tuple[str, Need]]:
    """Yield each hook's name with a claim or Secret that it needs.

    They come from the applied templates, because `doctor` runs no hook code. Another check reports a missing template.
    """
    ours = WORKFLOW_TEMPLATE_KIND, site.argo.namespace, WORKFLOW_TEMPLATE
    hooks = ((phase, hook) for phase in Phase for hook in site.hooks_in(phase) if not isinstance(hook, StorageHook))
    places = {(*ours, phase.template_of(hook.name)): hook.name for phase, hook in hooks} | references(site)
    for (kind, namespace, name, template), hook in places.items():
        if not isinstance(found := single[kind, namespace, name], KubeError):
            with suppress(Malformed):
                for each in (each for each in items(found, "spec", "templates") if text(each, "name") == template):
                    yield from ((hook, need) for need in needs_of(each))


def accounts(site: Site) -> tuple[str, ...]:
    """Return the ServiceAccounts that the exported Roles are bound to."""
    return tuple(dict.fromkeys(account for _, _, _, holders in rbac.grants(site) for account in holders))


def _denied(client: Client, site: Site, account: str) -> list[str]:
    """Return the RBAC permissions that the generated Roles should grant this ServiceAccount, but that it lacks in the
    cluster.
    """
    who = client.reviews_of(f"{rbac.namespace_of(site, account)}:{account}")
    return [
        missing
        for _, namespace, rules, holders in rbac.grants(site)
        if account in holders
        for rule in rules
        for name in rule.names or ("",)
        for missing in missing_permissions(
            who, [Kind("", rule.group, resource, ()) for resource in rule.resources], namespace, rule.verbs, name
        )
    ]
