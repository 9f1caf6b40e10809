"""The specs of the gate's ValidatingAdmissionPolicy and its bindings.

The policy rejects the write with which a controller begins to remove a machine, unless a permit allows that removal.
Its rules are in `validations`, and that for a MachineHealthCheck is in `health_checks`.

All clusters of a namespace share one policy. It holds every supported provider, whatever the config file names, so
only the exempt pools differ between them.
"""

from collections.abc import Iterable, Sequence

from guards.kube.access import CAPI_GROUP, MACHINE, MACHINE_SET, ROLLOUT_PERMIT
from guards.parameters import Scope
from guards.shared.messages.cli_hints import cli_hint
from guards.shared.naming import CLUSTER_LABEL, GATE_DISABLED, GATE_LABEL, permit_name, policy_name
from workflows.manifests.admission import control_planes, health_checks, validations, withdrawal
from workflows.manifests.metadata import Manifest

PERMIT_API_VERSION = f"{ROLLOUT_PERMIT.group}/{ROLLOUT_PERMIT.versions[0]}"
CORE_ACCOUNT = "capi-manager"
"""The name of the ServiceAccount of Cluster API's core controller. Its namespace differs between distributions."""


def policy_spec(  # noqa: PLR0913 - each exception to the policy is one argument
    run_namespace: str,
    namespace: str,
    clusters: Iterable[str],
    exempt: Sequence[str] = (),
    *,
    holds_scale_downs: bool = False,
    core_user: str | None = None,
) -> Manifest:
    """Return the spec of the ValidatingAdmissionPolicy for one namespace's gated clusters.

    `exempt` lists the pools that need no permit, as CLUSTER/control-plane or CLUSTER/workers/NAME.
    `holds_scale_downs` says whether `protect: true` holds the scale-downs of any pool. `core_user` is the user name
    of Cluster API's core controller, if it is not the usual one.

    The selectors for the clusters and for the Namespace's opt-out label must be on the policy itself, not only on its
    bindings. If the RolloutPermit CRD is missing, the API server ignores the bindings' selectors and rejects everything
    that the policy matches.
    """
    resource_rules = [
        resource_rule("UPDATE", CAPI_GROUP, MACHINE.plural, MACHINE_SET.plural),
        resource_rule("CREATE", CAPI_GROUP, MACHINE.plural, MACHINE_SET.plural),
        resource_rule("UPDATE", ROLLOUT_PERMIT.group, f"{ROLLOUT_PERMIT.plural}/status"),
        resource_rule("DELETE", CAPI_GROUP, MACHINE.plural),
    ]
    cel_variables = _build_variables(exempt, holds_scale_downs=holds_scale_downs)
    cel_variables |= health_checks.build_variables(core_controller_condition(core_user))
    cel_variables |= control_planes.build_variables(run_namespace)

    is_not_deleting = "request.operation == 'CREATE' || !has(oldObject.metadata.deletionTimestamp)"
    return {
        "failurePolicy": "Fail",
        "paramKind": {"apiVersion": PERMIT_API_VERSION, "kind": ROLLOUT_PERMIT.name},
        "matchConstraints": match_constraints(namespace, clusters) | {"resourceRules": resource_rules},
        "matchConditions": [{"name": "not-deleting", "expression": is_not_deleting}],
        "variables": [{"name": name, "expression": expression} for name, expression in cel_variables.items()],
        "validations": _build_validations(run_namespace, namespace),
    }


def _build_variables(exempt: Sequence[str], *, holds_scale_downs: bool) -> dict[str, str]:
    """Return the policy's CEL variables by name, in the order in which they must be declared."""
    cel_variables = (
        {"exempt": _format_cel_list(exempt)} | validations.REQUEST | validations.CLOCK | validations.PERMISSION
    )
    if holds_scale_downs:
        # A variable can refer only to earlier ones, so `removesWorker` must move behind `held`.
        removes_in_rollout = cel_variables.pop("removesWorker")
        cel_variables["held"] = validations.IS_SCALE_DOWN_HELD
        cel_variables["removesWorker"] = f"{removes_in_rollout}\n{validations.OR_SCALES_DOWN}"

    if exempt:
        cel_variables["open"] += f"\n{validations.OR_IS_EXEMPT}"
    return cel_variables


def _build_validations(run_namespace: str, namespace: str) -> list[Manifest]:
    """Return the policy's rules, each with the message that the API server gives when it rejects a request."""

    def permit_rule(expression: str, action: str, scope: Scope, *, explains_expiry: bool = True) -> Manifest:
        """Return a validation whose rejection says that `action` needs a permit."""
        # The message is a CEL string, and `' + EXPRESSION + '` inserts a value into it.
        expiry_note = "' + variables.lapsed + '" if explains_expiry else ""
        command = submit_command(run_namespace, namespace, "' + variables.cluster + '", scope)
        message = f"'held by capi-rollout until a run permits {action}.{expiry_note} If no run is active: {command}'"
        return {"expression": expression, "messageExpression": message, "reason": "Forbidden"}

    return [
        permit_rule(control_planes.START_NEEDS_PERMIT, "removing or updating this control-plane machine", Scope.ALL),
        permit_rule(validations.WORKER_NEEDS_PERMIT, "removing or updating the next worker", Scope.WORKERS),
        dict(validations.REJECT_PROBE),
        permit_rule(
            validations.SPEC_MATCHES_PERMIT,
            "the new spec: a permit for the previous one is still pending",
            Scope.ALL,
            explains_expiry=False,
        ),
        dict(validations.NO_LATE_RENEWAL),
        withdrawal.build_validation(run_namespace),
        dict(health_checks.UNHEALTHY_WORKER_NEEDS_PERMIT),
        permit_rule(control_planes.DELETE_NEEDS_PERMIT, "removing this control-plane machine", Scope.ALL),
        dict(control_planes.NOT_BORN_LEAVING),
    ]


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


def _format_cel_list(names: Iterable[str]) -> str:
    entries = ", ".join(f"'{name}'" for name in names)
    return f"[{entries}]"
