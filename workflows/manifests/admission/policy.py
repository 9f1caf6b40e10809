"""The specs of the gate's ValidatingAdmissionPolicy and its bindings.

The policy rejects the write with which a controller begins to remove a machine, unless a permit allows that removal.
Its rules are in `validations`, and that for a MachineHealthCheck is in `health_checks`.

All clusters of a namespace share one policy, but they can have different control-plane providers and exempt pools.
The expressions for those are built here. They test `variables.cluster`, the name of the request's cluster.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from guards.kube.access import CAPI_GROUP, MACHINE, MACHINE_SET, ROLLOUT_PERMIT
from guards.parameters import Scope
from guards.shared.admission import GATES_DELETE_MARKER
from guards.shared.messages.cli_hints import cli_hint
from guards.shared.naming import CLUSTER_LABEL, GATE_DISABLED, GATE_LABEL, UPDATE_IN_PROGRESS, permit_name, policy_name
from workflows.manifests.admission import health_checks, validations, withdrawal
from workflows.manifests.metadata import Manifest

PERMIT_API_VERSION = f"{ROLLOUT_PERMIT.group}/{ROLLOUT_PERMIT.versions[0]}"
CORE_ACCOUNT = "capi-manager"
"""The name of the ServiceAccount of Cluster API's core controller. Its namespace differs between distributions."""

_MAX_LISTED_CLUSTERS = 20
"""With more clusters, a CEL condition that holds for most of them lists only the exceptions."""


@dataclass(frozen=True, slots=True)
class GatedDelete:
    """How to hold a cluster's control plane, if its provider begins a removal by deleting the Machine."""

    cluster_name: str
    service_account: str  # the provider's, as NAMESPACE/NAME
    pre_terminate_annotation: str  # that of the provider's hook on a Machine
    remediates_itself: bool  # the provider also deletes the Machines that a MachineHealthCheck finds unhealthy

    def build_condition(self, cluster_selector: str) -> str:
        """Return a CEL expression that matches the provider's DELETE of a Machine in a rollout or a scale-down.

        `cluster_selector` is the CEL condition that selects the clusters with this provider.
        """
        clauses = [
            cluster_selector,
            f"request.userInfo.username == 'system:serviceaccount:{self.service_account.replace('/', ':')}'",
            # When the whole control plane is deleted, the provider first removes its pre-terminate hook.
            f"'{self.pre_terminate_annotation}' in oldObject.metadata.?annotations.orValue({{}})",
        ]
        if self.remediates_itself:  # a MachineHealthCheck needs no permit
            clauses.append("!variables.remediating")
        return "({})".format("\n  && ".join(clauses))


def policy_spec(  # noqa: PLR0913 - each exception to the policy is one argument
    run_namespace: str,
    namespace: str,
    clusters: Iterable[str],
    control_planes: Mapping[str, Sequence[str]] | None = None,
    deletes: Sequence[GatedDelete] = (),
    exempt: Sequence[str] = (),
    *,
    holds_scale_downs: bool = False,
    core_user: str | None = None,
) -> Manifest:
    """Return the spec of the ValidatingAdmissionPolicy for one namespace's gated clusters.

    `control_planes` maps each cluster whose control plane is gated to the kinds that it may have. `exempt` lists
    the pools that need no permit, as CLUSTER/control-plane or CLUSTER/workers/NAME. `deletes` describes the providers
    that begin a removal by deleting the Machine. `holds_scale_downs` says whether `protect: strict` holds the
    scale-downs of any pool. `core_user` is the user name of Cluster API's core controller, if it is not the usual one.

    The selectors for the clusters and for the Namespace's opt-out label must be on the policy itself, not only on its
    bindings. If the RolloutPermit CRD is missing, the API server ignores the bindings' selectors and rejects everything
    that the policy matches.
    """
    clusters = list(clusters)
    resource_rules = [
        resource_rule("UPDATE", CAPI_GROUP, MACHINE.plural, MACHINE_SET.plural),
        resource_rule("CREATE", CAPI_GROUP, MACHINE_SET.plural),
        resource_rule("UPDATE", ROLLOUT_PERMIT.group, f"{ROLLOUT_PERMIT.plural}/status"),
        resource_rule("DELETE", CAPI_GROUP, MACHINE.plural),
    ]
    cel_variables = _build_variables(clusters, control_planes, exempt, holds_scale_downs=holds_scale_downs)
    cel_variables |= health_checks.build_variables(core_controller_condition(core_user))
    if deletes:
        cel_variables["remediating"] = validations.IS_BEING_REMEDIATED
        cel_variables["providerDeletes"] = _provider_delete_condition(deletes, clusters)

    is_not_deleting = "request.operation == 'CREATE' || !has(oldObject.metadata.deletionTimestamp)"
    return {
        "failurePolicy": "Fail",
        "paramKind": {"apiVersion": PERMIT_API_VERSION, "kind": ROLLOUT_PERMIT.name},
        "matchConstraints": match_constraints(namespace, clusters) | {"resourceRules": resource_rules},
        "matchConditions": [{"name": "not-deleting", "expression": is_not_deleting}],
        "variables": [{"name": name, "expression": expression} for name, expression in cel_variables.items()],
        "validations": _build_validations(run_namespace, namespace, clusters, deletes),
    }


def _build_variables(
    clusters: Sequence[str],
    control_planes: Mapping[str, Sequence[str]] | None,
    exempt: Sequence[str],
    *,
    holds_scale_downs: bool,
) -> dict[str, str]:
    """Return the policy's CEL variables by name, in the order in which they must be declared."""
    cel_variables = (
        {"exempt": _format_cel_list(exempt)} | validations.REQUEST | validations.CLOCK | validations.PERMISSION
    )
    if control_planes:
        cel_variables["startsUpdate"] = _in_place_update_condition(control_planes, clusters)
    else:
        cel_variables["startsUpdate"] = "false"

    if holds_scale_downs:
        # A variable can refer only to earlier ones, so `removesWorker` must move behind `held`.
        removes_in_rollout = cel_variables.pop("removesWorker")
        cel_variables["held"] = validations.IS_SCALE_DOWN_HELD
        cel_variables["removesWorker"] = f"{removes_in_rollout}\n{validations.OR_SCALES_DOWN}"

    if exempt:
        cel_variables["open"] += f"\n{validations.OR_IS_EXEMPT}"
    return cel_variables


def _build_validations(
    run_namespace: str, namespace: str, clusters: Sequence[str], deletes: Sequence[GatedDelete]
) -> list[Manifest]:
    """Return the policy's rules, each with the message that the API server gives when it rejects a request."""

    def permit_rule(expression: str, action: str, scope: Scope, *, explains_expiry: bool = True) -> Manifest:
        """Return a validation whose rejection says that `action` needs a permit."""
        # The message is a CEL string, and `' + EXPRESSION + '` inserts a value into it.
        expiry_note = "' + variables.lapsed + '" if explains_expiry else ""
        command = submit_command(run_namespace, namespace, "' + variables.cluster + '", scope)
        message = f"'held by capi-rollout until a run permits {action}.{expiry_note} If no run is active: {command}'"
        return {"expression": expression, "messageExpression": message, "reason": "Forbidden"}

    probe = dict(validations.REJECT_PROBE)
    if deletes:
        # From the rejection of its probe, a run learns whether the installed policy gates its provider's DELETE.
        is_delete_gated = _cluster_condition(dict.fromkeys(delete.cluster_name for delete in deletes), clusters)
        probe["messageExpression"] += f" + ({is_delete_gated} ? '{GATES_DELETE_MARKER}' : '')"

    rules = [
        permit_rule(
            validations.CONTROL_PLANE_NEEDS_PERMIT, "removing or updating this control-plane machine", Scope.ALL
        ),
        permit_rule(validations.WORKER_NEEDS_PERMIT, "removing or updating the next worker", Scope.WORKERS),
        probe,
        permit_rule(
            validations.SPEC_MATCHES_PERMIT,
            "the new spec: a permit for the previous one is still pending",
            Scope.ALL,
            explains_expiry=False,
        ),
        dict(validations.NO_LATE_RENEWAL),
        withdrawal.build_validation(run_namespace),
        {
            "expression": health_checks.WORKER_KEEPS_ITS_DATA,
            "message": health_checks.HELD_MESSAGE,
            "reason": "Forbidden",
        },
    ]
    if deletes:
        rules.append(permit_rule(validations.DELETE_NEEDS_PERMIT, "removing this control-plane machine", Scope.ALL))
    return rules


def binding_spec(namespace: str, cluster: str) -> Manifest:
    """Return the spec of one cluster's ValidatingAdmissionPolicyBinding.

    If the cluster's RolloutPermit is missing, the binding denies every request that the policy applies to.
    """
    return {
        "policyName": policy_name(namespace),
        "validationActions": ["Deny"],
        "paramRef": {"name": permit_name(cluster), "namespace": namespace, "parameterNotFoundAction": "Deny"},
        "matchResources": {
            "matchPolicy": "Equivalent",
            "namespaceSelector": {},
            "objectSelector": {"matchLabels": {CLUSTER_LABEL: cluster}},
        },
    }


def match_constraints(namespace: str, clusters: Iterable[str]) -> Manifest:
    """Return an admission policy's selectors for these clusters.

    API server defaults are written out, so that GitOps tools report no drift.
    """
    return {
        "matchPolicy": "Equivalent",
        "namespaceSelector": {
            "matchLabels": {"kubernetes.io/metadata.name": namespace},
            "matchExpressions": [{"key": GATE_LABEL, "operator": "NotIn", "values": [GATE_DISABLED]}],
        },
        "objectSelector": {"matchExpressions": [{"key": CLUSTER_LABEL, "operator": "In", "values": list(clusters)}]},
    }


def resource_rule(operation: str, group: str, *resources: str) -> Manifest:
    """Return a resource rule that matches all API versions, so that no request needs a conversion webhook."""
    return {
        "apiGroups": [group],
        "apiVersions": ["*"],
        "operations": [operation],
        "resources": list(resources),
        "scope": "Namespaced",
    }


def core_controller_condition(core_user: str | None) -> str:
    """Return the CEL condition that a request comes from Cluster API's core controller."""
    if core_user:
        return f"request.userInfo.username == '{core_user}'"
    return f"request.userInfo.username.matches('^system:serviceaccount:.+:{CORE_ACCOUNT}$')"


def submit_command(run_namespace: str, namespace: str, cluster: str, scope: Scope) -> str:
    """Return the `capi-rollout submit` command that rejection messages and alerts suggest for a cluster."""
    return cli_hint(f"submit --scope {scope}", cluster, namespace, f"--namespace {run_namespace}")


def _provider_delete_condition(deletes: Iterable[GatedDelete], clusters: Sequence[str]) -> str:
    """Return a CEL expression that matches a gated DELETE in any cluster. Equal providers share one clause."""
    clusters_by_provider: dict[GatedDelete, list[str]] = {}
    for delete in deletes:
        provider = replace(delete, cluster_name="")  # without the cluster's name, equal providers compare equal
        clusters_by_provider.setdefault(provider, []).append(delete.cluster_name)

    clauses = []
    for provider, names in clusters_by_provider.items():
        clauses.append(provider.build_condition(_cluster_condition(names, clusters)))
    return "\n|| ".join(clauses)


def _cluster_condition(names: Collection[str], clusters: Sequence[str]) -> str:
    """Return a CEL expression that is true if the request's cluster is in `names`, which are among `clusters`."""
    if len(names) > max(_MAX_LISTED_CLUSTERS, len(clusters) / 2):
        excluded = sorted(set(clusters) - set(names))
        return f"!({_cluster_condition(excluded, clusters)})" if excluded else "true"
    return f"variables.cluster in {_format_cel_list(names)}"


def _format_cel_list(names: Iterable[str]) -> str:
    entries = ", ".join(f"'{name}'" for name in names)
    return f"[{entries}]"


def _in_place_update_condition(control_planes: Mapping[str, Sequence[str]], clusters: Sequence[str]) -> str:
    """Return a CEL expression that matches the start of an in-place update in one of the gated control planes.

    `control_planes` maps a cluster to the kinds that its control plane may have. The expression looks them up in a CEL
    map. In a large fleet, the most common entry becomes the default of the lookup, which keeps the map short.
    """

    def format_kinds(kinds: Sequence[str]) -> str:
        return "'{}'".format(",".join(kinds))

    by_cluster = {cluster: format_kinds(control_planes.get(cluster, ())) for cluster in clusters}
    default = format_kinds(())
    if len(clusters) > _MAX_LISTED_CLUSTERS:
        default, _count = Counter(by_cluster.values()).most_common(1)[0]

    entries = ", ".join(f"'{cluster}': {value}" for cluster, value in by_cluster.items() if value != default)
    owner_kinds = f"{{{entries}}}[?variables.cluster].orValue({default})" if entries else default
    return f"""\
// A control-plane provider's first write of an in-place update. Workers are held at their MachineSet.
variables.pools.exists(pool, pool.split('/')[0] in {owner_kinds}.split(','))
&& object.metadata.?annotations[?'{UPDATE_IN_PROGRESS}'].hasValue()
&& !oldObject.metadata.?annotations[?'{UPDATE_IN_PROGRESS}'].hasValue()"""
