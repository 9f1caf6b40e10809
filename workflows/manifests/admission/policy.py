"""The specs of the gate's ValidatingAdmissionPolicy and its bindings.

The policy rejects the write with which a controller begins to remove a machine, unless a permit allows that removal.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from guards.kube.access import CAPI, MACHINE, MACHINE_SET, ROLLOUT_PERMIT
from guards.parameters import Scope
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import (
    CLUSTER_LABEL,
    ETCD_LEAVING,
    GATE_CLOCK,
    GATE_DISABLED,
    GATE_LABEL,
    GATE_LIVE,
    GATES_DELETE,
    GATES_SPEC,
    UPDATE_IN_PROGRESS,
    permit_name,
    policy_name,
)
from guards.shared.strict import HELD_ANNOTATION
from workflows.manifests.metadata import Manifest

PERMIT_API = f"{ROLLOUT_PERMIT.group}/{ROLLOUT_PERMIT.versions[0]}"

SPELLED_OUT = 20
"""The largest number of clusters for which the admission policy's CEL expressions list every cluster by name.

With more clusters, a condition that holds for most of them lists only the exceptions.
"""

_DESIRED_REPLICAS = "machinedeployment.clusters.x-k8s.io/desired-replicas"
_REVISION = "machinedeployment.clusters.x-k8s.io/revision"
_ON_DELETE = "cluster.x-k8s.io/disable-machine-create"

EXPIRED = "Its permit has expired."
NO_CLOCK = "The object has no managedFields, so the expiry of its permit cannot be checked."


def _in_time(entry: str) -> str:
    """Return a CEL expression that is true if `entry` has no expiry, or if the request is known to precede it."""
    return f"!has({entry}.expiresAt) || variables.clock.exists(now, now < timestamp({entry}.expiresAt))"


_VARIABLES = {
    "cluster": f"params.metadata.name.substring({len(permit_name(''))})",
    "pools": """\
// The object's owners, as KIND/NAME.
(request.operation == 'CREATE' ? object : oldObject).metadata.?ownerReferences.orValue([])
  .map(o, o.kind + '/' + o.name)""",
    "leavesEtcd": f"""\
// The first write by which the Talos provider removes a control-plane machine.
request.kind.kind == 'Machine'
&& object.metadata.?annotations[?'{ETCD_LEAVING}'].orValue('') == 'true'
&& oldObject.metadata.?annotations[?'{ETCD_LEAVING}'].orValue('') != 'true'""",
    "replicas": "object.spec.?replicas.orValue(0)",
    "desired": f"object.metadata.?annotations[?'{_DESIRED_REPLICAS}'].orValue('')",
    "removesWorker": f"""\
// A rollout takes a MachineSet below the deployment's desired replicas; plain scaling never does.
// The old MachineSets of an OnDelete deployment shrink only after a person has deleted a Machine.
variables.pools.exists(pool, pool.startsWith('MachineDeployment/'))
&& variables.replicas < oldObject.spec.?replicas.orValue(0)
&& (!variables.desired.matches('^[0-9]{{1,10}}$') || variables.replicas < int(variables.desired))
&& object.metadata.?annotations[?'{_ON_DELETE}'].orValue('') != 'true'""",
    "becomesCurrent": f"""\
// A new MachineSet, or an old one whose revision rises because its template is current again.
request.kind.kind == 'MachineSet' && (request.operation == 'CREATE'
  || object.metadata.?annotations[?'{_REVISION}'].orValue('')
    != oldObject.metadata.?annotations[?'{_REVISION}'].orValue(''))""",
    "ready": """\
// The MachineSet's Ready replicas, at API version v1beta1 or v1beta2.
oldObject.?status.?v1beta2.?readyReplicas.orValue(oldObject.?status.?readyReplicas.orValue(0))""",
    "stamps": """\
// CEL has no clock, but before admission the API server stamps the managedFields entry of a write that sets a field.
// Removing spec.replicas sets none, although Cluster API's webhook then lowers it. No entry owns the field after that.
request.operation == 'DELETE' || request.kind.kind == 'MachineSet' && !object.metadata.?managedFields.orValue([])
  .exists(f, f.?fieldsV1[?'f:spec'][?'f:replicas'].hasValue()) ? []
: object.metadata.?managedFields.orValue([]).filter(f, has(f.time)).map(f, f.time)""",
    "newStamps": """\
// An older stamp can lie in the future, if a clock was set back. None is new if another write had the same second.
variables.stamps.filter(t, request.operation == 'CREATE'
  || !oldObject.metadata.?managedFields.orValue([]).exists(f, has(f.time) && f.time == t))""",
    "clock": """\
// The time of this request, as a list that is empty if the time is unknown.
size(variables.stamps) == 0 ? []
: [(size(variables.newStamps) > 0 ? variables.newStamps : variables.stamps).map(t, timestamp(t)).max()]""",
    "overrides": "params.?status.?overrides.orValue({})",
    "opened": f"""\
// The targets of the overrides that are in effect.
variables.overrides.filter(key, {_in_time("variables.overrides[key]")})""",
    "open": """\
// An operator has opened the gate for the whole cluster or for this pool.
('Cluster/' + variables.cluster) in variables.opened
|| variables.pools.exists(pool, pool in variables.opened)""",
    "target": "request.kind.kind + '/' + oldObject.metadata.name",
    "updates": """\
// When the Machine last began or ended an in-place update. At v1beta1 the conditions are below status.v1beta2.
oldObject.?status.?v1beta2.?conditions.orValue(oldObject.?status.?conditions.orValue([]))
  .filter(c, c.type == 'Updating').map(c, timestamp(c.lastTransitionTime))""",
    "permits": f"""\
// Valid permits for this object, and its own override, which alone may lack a UID.
// A DELETE has no clock. It ignores a permit's expiry, because the run also revokes the permit.
// A Machine outlives its in-place update, so a change of its Updating condition spends all older entries.
(params.?status.?permits.orValue([]).filter(p, request.operation == 'DELETE' || {_in_time("p")})
  + (variables.target in variables.opened ? [variables.overrides[variables.target]] : []))
  .filter(p, !has(p.revokedAt) && (!has(p.uid) || p.uid == oldObject.metadata.uid))
  .filter(p, !variables.updates.exists(t,
    (has(p.grantedAt) && t >= timestamp(p.grantedAt)) || (has(p.at) && t >= timestamp(p.at))))""",
    "lapsed": f"""\
// For the message of a rejection: why a permit for this object does not count.
!params.?status.?permits.orValue([]).exists(p, p.uid == oldObject.metadata.uid && !has(p.revokedAt)
  && (!has(p.generation) || p.generation == oldObject.metadata.generation)
  && request.operation != 'DELETE' && !({_in_time("p")})) ? ''
: size(variables.clock) > 0 ? ' {EXPIRED}' : ' {NO_CLOCK}'""",
}
"""The policy's CEL variables by name, which the API server evaluates lazily."""

IS_HELD = f"""\
// With protect: strict, a scale-down of this MachineDeployment needs a permit.
[params.metadata.?annotations[?'{HELD_ANNOTATION}'].orValue('').split(',')].exists(held,
  variables.pools.filter(pool, pool.startsWith('MachineDeployment/')).map(pool, pool.split('/')[1])
    .exists(name, name in held || '*' in held && !(('!' + name) in held)))"""
_OR_SCALES_DOWN = """\
// So does plain scaling of a held pool, unless the MachineSet reports that the replicas have no Machine.
|| variables.held && variables.replicas < oldObject.spec.?replicas.orValue(0)
&& variables.replicas < oldObject.?status.?replicas.orValue(variables.replicas + 1)"""

_CONTROL_PLANE = """\
// A control-plane machine needs a permit to leave etcd or to start an in-place update.
request.operation != 'UPDATE'
|| !variables.startsUpdate && !variables.leavesEtcd || variables.open || size(variables.permits) > 0"""
_WORKERS = """\
// A worker permit allows one write: it names the MachineSet's generation and the lowest replica count.
// It is void once the Ready count changes, because Cluster API might then choose another machine.
request.operation != 'UPDATE' || !variables.removesWorker || variables.open
|| variables.permits.exists(p, p.generation == oldObject.metadata.generation && variables.replicas >= p.floor
  && (!has(p.ready) || p.ready == variables.ready))"""
_SAME_SPEC = """\
// A permit is for one spec. The controller writes the current MachineSet first and stops at a rejection.
!variables.becomesCurrent || variables.open
|| params.?status.?currentSets.orValue({}).all(name,
  !(('MachineDeployment/' + name) in variables.pools) || params.status.currentSets[name] == object.metadata.name)
// The tie ends once it has expired itself, and so has every permit.
|| has(params.status.currentSetsExpireAt) && variables.clock.exists(now,
  now >= timestamp(params.status.currentSetsExpireAt) && params.status.?permits.orValue([]).all(p,
    p.kind != 'MachineSet' || has(p.revokedAt) || has(p.expiresAt) && now >= timestamp(p.expiresAt)))"""
_NO_LATE_RENEWAL = {
    "expression": f"""\
// An expired permit stays expired, even if its renewal was sent in time: the pool may have another spec by now.
request.kind.kind != '{ROLLOUT_PERMIT.name}' || oldObject.?status.?permits.orValue([]).all(old, {_in_time("old")}
  || !object.?status.?permits.orValue([]).exists(p, p.uid == old.uid && p.?grantedAt == old.?grantedAt
    && !has(p.revokedAt) && p.?expiresAt != old.?expiresAt))""",
    "message": "an expired permit cannot be renewed",
    "reason": "Invalid",
}
_REMOVES_BY_DELETE = """\
// A provider that removes a control-plane machine by deleting it needs a permit. People and health checks do not.
request.operation != 'DELETE' || !variables.providerDeletes || variables.open || size(variables.permits) > 0"""
_PROBE = {
    "expression": """\
// Before it grants a permit, a run sends a dry-run probe. The rejection proves that the policy is in effect.
request.operation != 'UPDATE' || !object.?status.?probe.hasValue()""",
    "messageExpression": f"'{GATE_LIVE}' + params.metadata.resourceVersion + '.{GATES_SPEC}'"
    " + (has(object.status.currentSetsExpireAt) && size(variables.clock) > 0"
    f" ? '{GATE_CLOCK}' + string(variables.clock[0]) + '.' : '')",
    "reason": "Invalid",
}

_NOT_DELETING = "request.operation == 'CREATE' || !has(oldObject.metadata.deletionTimestamp)"
_REMEDIATING = """\
// A MachineHealthCheck has handed the Machine to its owner. At v1beta1 the conditions are below status.v1beta2.
['HealthCheckSucceeded', 'OwnerRemediated'].all(name,
  oldObject.?status.?v1beta2.?conditions.orValue(oldObject.?status.?conditions.orValue([]))
    .exists(c, c.type == name && c.status == 'False'))"""


@dataclass(frozen=True, slots=True)
class GatedDelete:
    """The data that the admission policy needs to block one cluster's control-plane Machine deletions.

    It is used if the cluster's control-plane provider begins a machine's removal by deleting the Machine object.
    """

    cluster: str
    service_account: str
    """The provider's ServiceAccount, as NAMESPACE/NAME."""
    hook: str
    remediates_itself: bool

    def expression(self, clusters: str) -> str:
        """Return a CEL expression that matches the control-plane provider's DELETE of a Machine in a rollout or
        scale-down.

        The Machine must have the provider's pre-terminate hook. When the whole control plane is deleted, the provider
        removes that hook first, so those deletes do not match.
        """
        clauses = [
            clusters,
            f"request.userInfo.username == 'system:serviceaccount:{self.service_account.replace('/', ':')}'",
            f"'{self.hook}' in oldObject.metadata.?annotations.orValue({{}})",
            *(["!variables.remediating"] if self.remediates_itself else []),
        ]
        return "({})".format("\n  && ".join(clauses))


def _provider_deletes(deletes: Iterable[GatedDelete], clusters: Sequence[str]) -> str:
    alike: dict[GatedDelete, list[str]] = {}
    for each in deletes:
        alike.setdefault(replace(each, cluster=""), []).append(each.cluster)
    return "\n|| ".join(gate.expression(_is_one_of(names, clusters)) for gate, names in alike.items())


def _is_one_of(names: Collection[str], clusters: Sequence[str]) -> str:
    """Return a CEL expression that is true if the request's cluster is in `names`.

    `clusters` lists every cluster that the admission policy covers. If `names` is long and holds most of them, the
    expression instead excludes the remaining clusters, which is shorter.
    """
    if len(names) > max(SPELLED_OUT, len(clusters) / 2):
        others = sorted(set(clusters) - set(names))
        return f"!({_is_one_of(others, clusters)})" if others else "true"
    return "variables.cluster in [{}]".format(", ".join(f"'{name}'" for name in names))


def _or_exempt(pools: Sequence[str]) -> str:
    listed = "[{}]".format(", ".join(f"'{each}'" for each in pools))
    return f"""\
// Exempt pools are always open. Workers are held at their MachineSet, so a Machine stands for the control plane.
|| (request.kind.kind == 'Machine' ? ['control-plane']
  : variables.pools.map(pool, pool.replace('MachineDeployment/', 'workers/')))
  .exists(pool, (variables.cluster + '/' + pool) in {listed})"""


def submit_command(run_namespace: str, namespace: str, cluster: str, scope: Scope) -> str:
    """Return the `capi-rollout submit` command that starts a run for this cluster, for use in rejection messages and
    alerts.
    """
    return cli_hint(f"submit --scope {scope}", cluster, namespace, f"--namespace {run_namespace}")


def _starts_update(control_planes: Mapping[str, str], clusters: Sequence[str]) -> str:
    kinds = {cluster: control_planes.get(cluster, "") for cluster in clusters}
    usual = Counter(kinds.values()).most_common(1)[0][0] if len(clusters) > SPELLED_OUT else ""
    owners = ", ".join(f"'{cluster}': '{kind}/'" for cluster, kind in kinds.items() if kind != usual)
    owner = f"{{{owners}}}[?variables.cluster].orValue('{usual}/')" if owners else f"'{usual}/'"
    return f"""\
// A control-plane provider's first write of an in-place update. Workers are held at their MachineSet.
variables.pools.exists(pool, pool.startsWith({owner}))
&& object.metadata.?annotations[?'{UPDATE_IN_PROGRESS}'].hasValue()
&& !oldObject.metadata.?annotations[?'{UPDATE_IN_PROGRESS}'].hasValue()"""


def spec(  # noqa: PLR0913 - each exception to the policy is one argument
    run_namespace: str,
    namespace: str,
    clusters: Iterable[str],
    control_planes: Mapping[str, str] | None = None,
    deletes: Sequence[GatedDelete] = (),
    exempt: Sequence[str] = (),
    *,
    holds: bool = False,
) -> Manifest:
    """Return the spec of the ValidatingAdmissionPolicy that gates one namespace's clusters in enforce mode.

    `control_planes` maps each cluster whose control plane is gated to the kind of that control plane. `exempt` lists
    the pools that need no permit, as CLUSTER/control-plane or CLUSTER/workers/NAME. `holds` says whether `protect:
    strict` holds the scale-downs of any pool.

    The selectors for the clusters and for the Namespace's opt-out label must be on the policy itself, not only on its
    bindings. If the RolloutPermit CRD is missing, the API server ignores the bindings' selectors and rejects everything
    that the policy matches.
    """
    clusters = list(clusters)
    variables = _VARIABLES | {"startsUpdate": _starts_update(control_planes, clusters) if control_planes else "false"}
    if holds:  # a variable can refer only to earlier ones
        in_a_rollout = variables.pop("removesWorker")
        variables |= {"held": IS_HELD, "removesWorker": f"{in_a_rollout}\n{_OR_SCALES_DOWN}"}
    if exempt:
        variables["open"] += f"\n{_or_exempt(exempt)}"

    def held(expression: str, step: str, scope: Scope, why: str = "' + variables.lapsed + '") -> Manifest:
        command = submit_command(run_namespace, namespace, "' + variables.cluster + '", scope)
        message = f"'held by capi-rollout until a run permits {step}.{why} If no run is active: {command}'"
        return {"expression": expression, "messageExpression": message, "reason": "Forbidden"}

    rules = [
        rule("UPDATE", CAPI, MACHINE.plural, MACHINE_SET.plural),
        rule("CREATE", CAPI, MACHINE_SET.plural),
        rule("UPDATE", ROLLOUT_PERMIT.group, f"{ROLLOUT_PERMIT.plural}/status"),
    ]
    probe = dict(_PROBE)
    if deletes:
        gated = _is_one_of([each.cluster for each in deletes], clusters)
        probe["messageExpression"] += f" + ({gated} ? '{GATES_DELETE}' : '')"
    validations = [
        held(_CONTROL_PLANE, "removing or updating this control-plane machine", Scope.ALL),
        held(_WORKERS, "removing or updating the next worker", Scope.WORKERS),
        probe,
        held(_SAME_SPEC, "the new spec: a permit for the previous one is still pending", Scope.ALL, why=""),
        dict(_NO_LATE_RENEWAL),
    ]
    if deletes:
        rules.append(rule("DELETE", CAPI, MACHINE.plural))
        variables |= {"remediating": _REMEDIATING, "providerDeletes": _provider_deletes(deletes, clusters)}
        validations.append(held(_REMOVES_BY_DELETE, "removing this control-plane machine", Scope.ALL))
    return {
        "failurePolicy": "Fail",
        "paramKind": {"apiVersion": PERMIT_API, "kind": ROLLOUT_PERMIT.name},
        "matchConstraints": match(namespace, clusters) | {"resourceRules": rules},
        "matchConditions": [{"name": "not-deleting", "expression": _NOT_DELETING}],
        "variables": [{"name": name, "expression": expression} for name, expression in variables.items()],
        "validations": validations,
    }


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


def match(namespace: str, clusters: Iterable[str]) -> Manifest:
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


def rule(operation: str, group: str, *resources: str) -> Manifest:
    """Return an admission policy resource rule that matches all API versions, so that no request needs a conversion
    webhook.
    """
    return {
        "apiGroups": [group],
        "apiVersions": ["*"],
        "operations": [operation],
        "resources": list(resources),
        "scope": "Namespaced",
    }
