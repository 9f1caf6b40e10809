"""Check that the admission gate is in effect exactly where rollout.yaml says.

The gate has three parts: an admission policy for each namespace, and a binding and a RolloutPermit for each Cluster.
Their existence does not prove that it works, so `doctor` also sends a probe: a dry-run write that the policy must
reject.

Exempt pools and open overrides need no permit. A cluster that has changed to watch mode must have no binding.
"""

from collections.abc import Callable, Iterator

from guards.core.permits import Override
from guards.flags import BadInput
from guards.kube.access import MACHINE, MACHINE_DEPLOYMENT, MACHINE_SET, ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.applied import read_installed_parameters
from guards.kube.errors import KubeError, NotServed
from guards.kube.fields import describe_object, get_int, get_label, get_str
from guards.kube.permits import parse_gate
from guards.kube.ports import Object
from guards.shared.messages.cli_hints import INSTALL_COMMAND, MACHINE_DEPLOYMENTS, cli_hint
from guards.shared.messages.text import did_you_mean
from guards.shared.naming import GATE_DISABLED, GATE_LABEL, WORKFLOW_TEMPLATE, binding_name, permit_name, policy_name
from guards.shared.releases import KUBERNETES
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.checks.provider_gaps import find_control_plane_gap
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, BINDING, NAMESPACE, POLICY
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.holding.evidence import GateGap
from workflows.holding.policy import read_policy
from workflows.live.gate import Liveness
from workflows.manifests.admission import protection
from workflows.manifests.admission.objects import CRD_FILE, list_unneeded_protection
from workflows.site import Cluster

_APPLY_CRD = f"kubectl apply -f overlay/management/capi-rollout/{CRD_FILE}"

ClusterCheck = Callable[[DoctorFacts, Cluster], Iterator[ResultRow]]

_SINGLE_USE_OVERRIDE_KINDS = {MACHINE.name: MACHINE, MACHINE_SET.name: MACHINE_SET}


def for_enforced_clusters(*checks: ClusterCheck) -> Callable[[DoctorFacts], Iterator[ResultRow]]:
    """Return a check that runs `checks` for every enforced cluster. A read error in one does not hide the others."""

    def check_each_cluster(facts: DoctorFacts) -> Iterator[ResultRow]:
        if not facts.site.enforced:
            yield good("not needed: no cluster has a gate")
        for cluster in facts.site.enforced:
            for check in checks:
                try:
                    yield from check(facts, cluster)
                except KubeError as error:
                    yield warning_row(f"could not be checked: {error}").for_cluster(_qualified_name(cluster))

    return check_each_cluster


def _qualified_name(cluster: Cluster) -> str:
    return f"{cluster.namespace}/{cluster.name}"


def check_policy(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Check that the policy and its binding exist, and exempt the configured pools."""
    names = {POLICY: policy_name(cluster.namespace), BINDING: binding_name(cluster.namespace, cluster.name)}
    try:
        missing = [f"{kind} {name}" for kind, name in names.items() if facts.get(kind, ALL_NAMESPACES, name) is None]
    except NotServed:
        yield failure_row(f"{POLICY} v1 is not served: the gate needs {KUBERNETES.requirement}", "kubectl version")
    else:
        for subject in missing:
            yield failure_row(f"{subject} does not exist", APPLY_MANAGEMENT_OVERLAY)
        yield from _check_policy_exemptions(facts, cluster)


def _check_policy_exemptions(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Check that the installed admission policy and the config file exempt the same pools.

    If they differ, a pool is either not gated at all, or blocked by the gate although no run grants it permits.
    """
    policy = facts.get(POLICY, ALL_NAMESPACES, policy_name(cluster.namespace))
    if not policy:
        return

    exempt_in_policy = set(read_policy(policy, cluster.name).exempt_pool_keys)
    mismatched_pools = exempt_in_policy.symmetric_difference(cluster.exempt.keys)
    for pool_key in sorted(mismatched_pools):
        pool = f"{pool_key} of {_qualified_name(cluster)}"
        if pool_key in exempt_in_policy:
            yield failure_row(f"the applied policy exempts {pool}, but the config file does not", INSTALL_COMMAND)
        else:
            yield failure_row(f"the applied policy holds the exempt pool {pool}", INSTALL_COMMAND)


def check_namespace_label(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    namespace = facts.get(NAMESPACE, ALL_NAMESPACES, cluster.namespace) or {}
    if get_label(namespace, GATE_LABEL) == GATE_DISABLED:
        message = f"{_qualified_name(cluster)} is not gated: its Namespace has the label {GATE_LABEL}={GATE_DISABLED}"
        yield failure_row(message, f"kubectl label namespace {cluster.namespace} {GATE_LABEL}-")


def check_template_mode(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Check that the applied WorkflowTemplate has the gate for the cluster too."""
    template = facts.get(WORKFLOW_TEMPLATE_KIND, facts.site.argo.namespace, WORKFLOW_TEMPLATE)
    if not template:
        return  # the check `template` reports a missing WorkflowTemplate

    try:
        values = read_installed_parameters(template, cluster.namespace, cluster.name, facts.config_maps.get)
    except BadInput as error:
        yield failure_row(f"WorkflowTemplate {WORKFLOW_TEMPLATE}: {error}", INSTALL_COMMAND)
        return
    if values and values.get("enforce") != "true":
        message = f"{describe_object(template)} has {_qualified_name(cluster)} in watch mode, so no run grants permits"
        yield failure_row(message, INSTALL_COMMAND)


def check_probe(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Report whether the policy rejected the dry-run probe."""
    probe = facts.gate_test_result(cluster)
    name = _qualified_name(cluster)
    coverage = "live for workers only" if _find_known_gap(facts, cluster) else "live"

    if probe.state is Liveness.LIVE and probe.failure_reason:
        yield warning_row(f"{name}: {coverage}, but permits do not expire: {probe.failure_reason}", INSTALL_COMMAND)
    elif probe.state is Liveness.LIVE:
        yield good(f"{name}: {coverage}, the policy rejected a dry-run probe")
    elif probe.state is Liveness.UNVERIFIED:
        inspect = f"kubectl -n {cluster.namespace} auth can-i update {ROLLOUT_PERMIT.resource} --subresource status"
        yield warning_row(f"{name} could not be probed: {probe.failure_reason}", inspect)
    elif probe.needs_export:
        yield failure_row(f"{name} is not live: {probe.failure_reason}", INSTALL_COMMAND)
    else:
        yield failure_row(f"{name} is not live: {probe.failure_reason}", _permit_install_command(facts, cluster))


def _find_known_gap(facts: DoctorFacts, cluster: Cluster) -> GateGap | None:
    """Return why the applied policy does not hold the control plane, or None if it does or that is unknown."""
    try:
        return find_control_plane_gap(facts, cluster, applied=True)
    except KubeError:
        return None  # the check `gate-provider` reports the error


def _get_permit(facts: DoctorFacts, cluster: Cluster) -> Object | None:
    return facts.get(ROLLOUT_PERMIT, cluster.namespace, permit_name(cluster.name))


def _permit_install_command(facts: DoctorFacts, cluster: Cluster) -> str:
    """Return the command that installs the missing RolloutPermit or its CRD, or "" if both exist."""
    try:
        return "" if _get_permit(facts, cluster) else APPLY_MANAGEMENT_OVERLAY
    except NotServed:
        return _APPLY_CRD


def check_exempt_pools(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn if the config file exempts a MachineDeployment from the gate, but none has that name.

    The pool that the user meant to exempt would still need permits.
    """
    clusters = [cluster for cluster in facts.site.clusters if cluster.exempt.keys]
    if not clusters:
        yield good("not needed: no pool is exempt")
    for cluster in clusters:
        warnings = list(_warn_of_missing_pools(facts, cluster))
        yield from warnings or [good(f"{_qualified_name(cluster)}: not gated: {', '.join(cluster.exempt.keys)}")]


def _warn_of_missing_pools(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Yield a warning for each exempt name that matches none of the cluster's MachineDeployments."""
    if not cluster.exempt.machine_deployments:
        return  # `doctor` lists MachineDeployments only where a check needs them

    pool_names = []
    for pool in facts.list_objects(MACHINE_DEPLOYMENT, cluster.namespace):
        if get_str(pool, "spec", "clusterName") == cluster.name:
            pool_names.append(get_str(pool, "metadata", "name"))

    for name in cluster.exempt.machine_deployments:
        if name not in pool_names:
            message = f"{_qualified_name(cluster)} has no MachineDeployment {name}{did_you_mean(name, pool_names)}"
            yield warning_row(message, f"kubectl -n {cluster.namespace} get {MACHINE_DEPLOYMENTS}")


def check_overrides(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Fail for each override from `gate open` that can still admit a removal."""
    close = cli_hint("gate close", cluster.name, cluster.namespace)
    rows = []
    for override in parse_gate(_get_permit(facts, cluster) or {}).overrides:
        if _is_in_effect(facts, cluster, override):
            target = f"{override.kind} {override.name}"
            message = f"{target} was opened{override.expiry_suffix} by {override.created_by}: {override.reason}"
            rows.append(failure_row(message, close))
    yield from rows or [good(f"{_qualified_name(cluster)}: none is open")]


def _is_in_effect(facts: DoctorFacts, cluster: Cluster, override: Override) -> bool:
    """Return whether an operator's override of the gate is still in effect.

    An override for a single machine ends once that Machine is being deleted. If it names a MachineSet, it ends once the
    MachineSet's generation differs from the one recorded in the override. Any override ends at its expiry, unless it
    admits a DELETE until it is removed.
    """
    if override.has_expired(facts.now) and not override.lasts_until_removed:
        return False

    kind = _SINGLE_USE_OVERRIDE_KINDS.get(override.kind)
    if kind is None:
        return True  # an override of a whole pool or Cluster is not used up by a removal
    for target in facts.list_objects(kind, cluster.namespace):
        if get_str(target, "metadata", "name") != override.name:
            continue
        if get_str(target, "metadata", "deletionTimestamp"):
            continue
        generation = get_int(target, "metadata", "generation")
        return override.generation is None or override.generation == generation
    return False


def check_leftover_bindings(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Check that no cluster in watch mode has a leftover admission policy binding.

    The binding would block the cluster's rollouts forever, because runs in watch mode grant no permits.
    """
    cluster_by_binding = {}
    for cluster in facts.site.clusters:
        if not facts.site.enforces(cluster):
            cluster_by_binding[binding_name(cluster.namespace, cluster.name)] = cluster
            cluster_by_binding[protection.binding_name(cluster.namespace, cluster.name)] = cluster
    try:
        leftover_bindings = [name for name in cluster_by_binding if facts.get(BINDING, ALL_NAMESPACES, name)]
    except NotServed:
        leftover_bindings = []  # this Kubernetes is too old to have bindings

    for name in leftover_bindings:
        subject = _qualified_name(cluster_by_binding[name])
        message = f"{subject} is in watch mode but still has a binding; deleting it releases all held pools"
        yield failure_row(message, f"kubectl delete {BINDING.name.lower()} {name}")
    if not leftover_bindings:
        yield good("no watch-mode cluster has a binding")
    yield from _check_leftover_protection(facts)


def _check_leftover_protection(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Warn of the policies that `protect` has left in a namespace. No GitOps tool prunes them."""
    for namespace in facts.site.namespaces:
        unneeded = list_unneeded_protection(facts.site, namespace)
        try:
            names = [name for name in unneeded if facts.get(BINDING, ALL_NAMESPACES, name)]
        except NotServed:
            return
        if names:
            message = f"protect is off in {namespace}, but its policies remain; deleting them admits a retried prune"
            yield warning_row(message, f"kubectl delete {BINDING.name.lower()},{POLICY.name.lower()} {' '.join(names)}")
