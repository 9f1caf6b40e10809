"""Check that the admission gate is in effect for each cluster in enforce mode.

The gate has three parts: an admission policy for each namespace, and a binding and a RolloutPermit for each Cluster.
Their existence does not prove that it works, so `doctor` also sends a probe: a dry-run write that the policy must
reject.
"""

from collections.abc import Callable, Iterator

from guards.flags import BadInput
from guards.kube.access import ROLLOUT_PERMIT, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.applied import read_installed_parameters
from guards.kube.errors import KubeError, NotServed
from guards.kube.fields import describe_object, get_label
from guards.kube.ports import Object
from guards.shared.naming import GATE_DISABLED, GATE_LABEL, WORKFLOW_TEMPLATE, binding_name, permit_name, policy_name
from workflows.doctor.checks.control_plane_gap import find_control_plane_gap
from workflows.doctor.checks.exempt import check_policy_exemptions
from workflows.doctor.checks.installed import APPLY_MANAGEMENT_OVERLAY
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.kinds import ALL_NAMESPACES, BINDING, NAMESPACE, POLICY
from workflows.doctor.rows import ResultRow, failure_row, good, warning_row
from workflows.holding.evidence import GateGap
from workflows.live.policy_liveness import Liveness
from workflows.manifests.admission.objects import CRD_FILE
from workflows.site import Cluster
from workflows.submission.workflow import APPLY_COMMAND

_APPLY_CRD = f"kubectl apply -f overlay/management/capi-rollout/{CRD_FILE}"

ClusterCheck = Callable[[DoctorFacts, Cluster], Iterator[ResultRow]]


def for_enforced_clusters(*checks: ClusterCheck) -> Callable[[DoctorFacts], Iterator[ResultRow]]:
    """Return a check that runs `checks` for every enforced cluster. A read error in one does not hide the others."""

    def check_each_cluster(facts: DoctorFacts) -> Iterator[ResultRow]:
        if not facts.site.enforced:
            yield good("not needed: no cluster is in enforce mode")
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
        yield failure_row(f"{POLICY} v1 is not served: enforce mode needs Kubernetes 1.30 or newer", "kubectl version")
    else:
        for subject in missing:
            yield failure_row(f"{subject} does not exist", APPLY_MANAGEMENT_OVERLAY)
        yield from check_policy_exemptions(facts, cluster)


def check_namespace_label(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Fail if a label on the Cluster's Namespace has switched the gate off."""
    namespace = facts.get(NAMESPACE, ALL_NAMESPACES, cluster.namespace) or {}
    if get_label(namespace, GATE_LABEL) == GATE_DISABLED:
        message = f"{_qualified_name(cluster)} is not gated: its Namespace has the label {GATE_LABEL}={GATE_DISABLED}"
        yield failure_row(message, f"kubectl label namespace {cluster.namespace} {GATE_LABEL}-")


def check_template_mode(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Check that the applied WorkflowTemplate has the cluster in enforce mode too."""
    template = facts.get(WORKFLOW_TEMPLATE_KIND, facts.site.argo.namespace, WORKFLOW_TEMPLATE)
    if not template:
        return  # the check `template` reports a missing WorkflowTemplate

    export = f"capi-rollout export && {APPLY_COMMAND}"
    try:
        values = read_installed_parameters(template, cluster.namespace, cluster.name, facts.config_maps.get)
    except BadInput as error:
        yield failure_row(f"WorkflowTemplate {WORKFLOW_TEMPLATE}: {error}", export)
        return
    if values and values.get("enforce") != "true":
        yield failure_row(
            f"{describe_object(template)} has {_qualified_name(cluster)} in watch mode, so no run grants permits",
            export,
        )


def check_probe(facts: DoctorFacts, cluster: Cluster) -> Iterator[ResultRow]:
    """Report whether the policy rejected the dry-run probe."""
    probe = facts.gate_test_result(cluster)
    name = _qualified_name(cluster)
    reinstall = f"capi-rollout export && {_APPLY_CRD} && {APPLY_MANAGEMENT_OVERLAY}"
    coverage = "live for workers only" if _find_known_gap(facts, cluster) else "live"

    if probe.state is Liveness.LIVE and probe.failure_reason:
        yield warning_row(f"{name}: {coverage}, but permits do not expire: {probe.failure_reason}", reinstall)
    elif probe.state is Liveness.LIVE:
        yield good(f"{name}: {coverage}, the policy rejected a dry-run probe")
    elif probe.state is Liveness.UNVERIFIED:
        inspect = f"kubectl -n {cluster.namespace} auth can-i update {ROLLOUT_PERMIT.resource} --subresource status"
        yield warning_row(f"{name} could not be probed: {probe.failure_reason}", inspect)
    elif probe.needs_export:
        yield failure_row(f"{name} is not live: {probe.failure_reason}", reinstall)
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
