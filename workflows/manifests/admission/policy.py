"""The specs of the gate's ValidatingAdmissionPolicy and its bindings.

The policy rejects the write with which a controller begins to remove a machine, unless a permit allows that removal.
Its rules are in `validations`, and the terms that they use in `variables`.
"""

from collections.abc import Iterable, Mapping, Sequence

from guards.kube.access import CAPI_GROUP, MACHINE, MACHINE_SET, ROLLOUT_PERMIT
from guards.parameters import Scope
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import CLUSTER_LABEL, GATE_DISABLED, GATE_LABEL, permit_name, policy_name
from guards.shared.policy_reply import GATES_DELETE_MARKER
from workflows.manifests.admission import by_cluster, validations, variables
from workflows.manifests.admission.by_cluster import GatedDelete
from workflows.manifests.metadata import Manifest

PERMIT_API_VERSION = f"{ROLLOUT_PERMIT.group}/{ROLLOUT_PERMIT.versions[0]}"

_NOT_DELETING = "request.operation == 'CREATE' || !has(oldObject.metadata.deletionTimestamp)"


def submit_command(run_namespace: str, namespace: str, cluster: str, scope: Scope) -> str:
    """Return the `capi-rollout submit` command that rejection messages and alerts suggest for a cluster."""
    return cli_hint(f"submit --scope {scope}", cluster, namespace, f"--namespace {run_namespace}")


def policy_spec(  # noqa: PLR0913 - each exception to the policy is one argument
    run_namespace: str,
    namespace: str,
    clusters: Iterable[str],
    control_planes: Mapping[str, str] | None = None,
    deletes: Sequence[GatedDelete] = (),
    exempt: Sequence[str] = (),
    *,
    holds_scale_downs: bool = False,
) -> Manifest:
    """Return the spec of the ValidatingAdmissionPolicy that gates one namespace's clusters in enforce mode.

    `control_planes` maps each cluster whose control plane is gated to the kind of that control plane. `exempt` lists
    the pools that need no permit, as CLUSTER/control-plane or CLUSTER/workers/NAME. `deletes` describes the providers
    that begin a removal by deleting the Machine. `holds_scale_downs` says whether `protect: strict` holds the
    scale-downs of any pool.

    The selectors for the clusters and for the Namespace's opt-out label must be on the policy itself, not only on its
    bindings. If the RolloutPermit CRD is missing, the API server ignores the bindings' selectors and rejects everything
    that the policy matches.
    """
    clusters = list(clusters)
    resource_rules = [
        resource_rule("UPDATE", CAPI_GROUP, MACHINE.plural, MACHINE_SET.plural),
        resource_rule("CREATE", CAPI_GROUP, MACHINE_SET.plural),
        resource_rule("UPDATE", ROLLOUT_PERMIT.group, f"{ROLLOUT_PERMIT.plural}/status"),
    ]
    cel_variables = _build_variables(clusters, control_planes, exempt, holds_scale_downs=holds_scale_downs)
    if deletes:
        resource_rules.append(resource_rule("DELETE", CAPI_GROUP, MACHINE.plural))
        cel_variables["remediating"] = variables.IS_BEING_REMEDIATED
        cel_variables["providerDeletes"] = by_cluster.provider_delete_condition(deletes, clusters)

    return {
        "failurePolicy": "Fail",
        "paramKind": {"apiVersion": PERMIT_API_VERSION, "kind": ROLLOUT_PERMIT.name},
        "matchConstraints": match_constraints(namespace, clusters) | {"resourceRules": resource_rules},
        "matchConditions": [{"name": "not-deleting", "expression": _NOT_DELETING}],
        "variables": [{"name": name, "expression": expression} for name, expression in cel_variables.items()],
        "validations": _build_validations(run_namespace, namespace, clusters, deletes),
    }


def _build_variables(
    clusters: Sequence[str], control_planes: Mapping[str, str] | None, exempt: Sequence[str], *, holds_scale_downs: bool
) -> dict[str, str]:
    """Return the policy's CEL variables by name, in the order in which they must be declared."""
    cel_variables = variables.REQUEST | variables.CLOCK | variables.PERMISSION
    if control_planes:
        cel_variables["startsUpdate"] = by_cluster.in_place_update_condition(control_planes, clusters)
    else:
        cel_variables["startsUpdate"] = "false"

    if holds_scale_downs:
        # A variable can refer only to earlier ones, so `removesWorker` must move behind `held`.
        removes_in_rollout = cel_variables.pop("removesWorker")
        cel_variables["held"] = variables.IS_SCALE_DOWN_HELD
        cel_variables["removesWorker"] = f"{removes_in_rollout}\n{variables.OR_SCALES_DOWN}"

    if exempt:
        cel_variables["open"] += f"\n{by_cluster.exempt_pools_clause(exempt)}"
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
        is_delete_gated = by_cluster.cluster_condition([delete.cluster_name for delete in deletes], clusters)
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
