"""The RBAC rules of each component in the management cluster.

The exported Roles and the simulator both read them, so a request that is not listed here also fails in a simulation.
Rights are needed in two places: in the namespace of the Workflows, and in each namespace that has Clusters.
"""

from dataclasses import dataclass, replace
from functools import cache

from guards.kube.access import (
    ARGO_GROUP,
    CAPI_GROUP,
    CLUSTER,
    COORDINATION_GROUP,
    CRON_WORKFLOW,
    EVENT,
    EVENTS_GROUP,
    GATE_GROUP,
    INFRA_GROUP_PATTERN,
    LEASE,
    LEASE_CREATE_VERBS,
    LEASE_NAMED_VERBS,
    MACHINE,
    MACHINE_DEPLOYMENT,
    MACHINE_HEALTH_CHECK,
    MACHINE_SET,
    READ_VERBS,
    ROLLOUT_PERMIT,
    TALOS_CONFIG,
    TALOS_CONFIG_TEMPLATE,
    TALOS_CONTROL_PLANE,
    TASK_RESULT,
    WORKFLOW,
    WORKFLOW_TEMPLATE_KIND,
    Kind,
)
from guards.shared.naming import BACKSTOP_NAME, WORKFLOW_TEMPLATE


@dataclass(frozen=True, slots=True)
class RbacRule:
    """One RBAC rule of a Role: the allowed verbs on resources of one API group."""

    group: str
    resources: tuple[str, ...]
    verbs: tuple[str, ...]
    resource_names: tuple[str, ...] = ()  # empty for all objects

    def allows(self, verb: str, group: str, resource: str, name: str = "") -> bool:
        """Return whether this rule allows the request. If it lists resource names, the request must name one."""
        if self.resource_names and name not in self.resource_names:
            return False
        return group == self.group and resource in self.resources and verb in self.verbs


def rbac_rules_for(kinds: tuple[Kind, ...], verbs: tuple[str, ...]) -> tuple[RbacRule, ...]:
    """Return the RBAC rules that allow the verbs on these kinds, one per API group."""
    plurals: dict[str, list[str]] = {}
    for kind in kinds:
        resources = plurals.setdefault(kind.group, [])
        if kind.plural not in resources:
            resources.append(kind.plural)
    return tuple(RbacRule(group, tuple(resources), verbs) for group, resources in plurals.items())


def select_read_only_rules(rules: tuple[RbacRule, ...]) -> tuple[RbacRule, ...]:
    return tuple(rule for rule in rules if set(rule.verbs).issubset(READ_VERBS))


# In the namespace of the Workflows.

# Every Workflow pod needs this rule, because Argo's executor reports through WorkflowTaskResults.
_WRITE_TASK_RESULTS = RbacRule(ARGO_GROUP, (TASK_RESULT.plural,), ("create", "patch"))
_GET_WORKFLOWS = RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("get",))
_GET_TEMPLATE = RbacRule(ARGO_GROUP, (WORKFLOW_TEMPLATE_KIND.plural,), ("get",), resource_names=(WORKFLOW_TEMPLATE,))
_GET_BACKSTOP = RbacRule(ARGO_GROUP, (CRON_WORKFLOW.plural,), ("get",), resource_names=(BACKSTOP_NAME,))
"""For its creation time, because no run starts by itself for an older change."""

RUN_RULES = (
    RbacRule(ARGO_GROUP, (TASK_RESULT.plural,), ("create", "patch", "get", "update")),
    RbacRule(ARGO_GROUP, (WORKFLOW.plural,), READ_VERBS),  # a run watches its own, and lists those queued behind it
    _GET_BACKSTOP,
)
POD_EVENT_RULES = (RbacRule(EVENTS_GROUP, (EVENT.plural,), ("list",)),)
"""For finding out why the pod of a hook or a trial cannot start."""
DRILL_RULES = (_WRITE_TASK_RESULTS, _GET_WORKFLOWS, *POD_EVENT_RULES)  # for a drill's own pods
HOOK_RULES = (_WRITE_TASK_RESULTS,)
STORAGE_STEP_RULES = (_WRITE_TASK_RESULTS, _GET_WORKFLOWS)  # its pod ends once its Workflow has finished
SUBMITTER_RULES = (_WRITE_TASK_RESULTS, RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("get", "create")), _GET_TEMPLATE)
"""For a rollout step of a user's Workflow, which needs no other rules."""
GUARDS_RULES = (_WRITE_TASK_RESULTS, _GET_WORKFLOWS, _GET_TEMPLATE)
"""For the public guards, which read the settings and the Lease's holder."""
SENSOR_RULES = (RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("create",)),)
BACKSTOP_RUN_RULES = (_WRITE_TASK_RESULTS, RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("get", "list")), _GET_TEMPLATE)
"""For the backstop, apart from its rules for the settings ConfigMaps."""
BACKSTOP_START_RULES = (*SENSOR_RULES, _GET_BACKSTOP)
"""For a backstop that does more than notify."""


# In each namespace that has Clusters.

# The RBAC verbs that the Argo EventSource and the backstop need on the objects of providers.
EVENT_SOURCE_VERBS = ("list", "watch")
_BACKSTOP_VERBS = ("get", "list")
EVENT_SOURCE_RULES = rbac_rules_for((TALOS_CONTROL_PLANE,), EVENT_SOURCE_VERBS)

_BACKSTOP_RULES = (
    *rbac_rules_for((CLUSTER,), ("get",)),
    *rbac_rules_for((MACHINE, MACHINE_SET, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK), ("list",)),
    RbacRule(COORDINATION_GROUP, (LEASE.plural,), LEASE_CREATE_VERBS),
)
"""The part of `backstop_rbac_rules` that is the same in every namespace."""


@cache
def cluster_rbac_rules(
    infrastructure_machines: tuple[tuple[str, str], ...],
    leases: tuple[str, ...],
    *,
    remediator: bool = False,
    permits: tuple[str, ...] = (),
    providers: tuple[Kind, ...] = (TALOS_CONTROL_PLANE, TALOS_CONFIG, TALOS_CONFIG_TEMPLATE),
) -> tuple[RbacRule, ...]:
    """Return the RBAC rules that the workflow's pods need in a namespace that contains Clusters.

    `infrastructure_machines` holds the (API group, plural) of each infrastructure machine kind in the config file.
    `leases` names the Clusters' Leases. `permits` names the RolloutPermits of the gated Clusters. `providers`
    holds the Clusters' control-plane and bootstrap kinds. `remediator` adds the permission to delete Machines.
    """
    capi_kinds = (CLUSTER, MACHINE, MACHINE_SET, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK)
    rules = [
        RbacRule(CAPI_GROUP, tuple(kind.plural for kind in capi_kinds), READ_VERBS),
        *rbac_rules_for(providers, READ_VERBS),
        *(RbacRule(group, (plural,), READ_VERBS) for group, plural in infrastructure_machines),
        RbacRule(COORDINATION_GROUP, (LEASE.plural,), LEASE_CREATE_VERBS),
        RbacRule(COORDINATION_GROUP, (LEASE.plural,), (*LEASE_NAMED_VERBS, "watch"), leases),
        RbacRule(EVENTS_GROUP, (EVENT.plural,), ("create",)),
    ]
    if permits:
        rules.append(RbacRule(GATE_GROUP, (ROLLOUT_PERMIT.plural,), ("get",), resource_names=permits))
        rules.append(RbacRule(GATE_GROUP, (f"{ROLLOUT_PERMIT.plural}/status",), ("update",), resource_names=permits))
    if remediator:
        rules.append(RbacRule(CAPI_GROUP, (MACHINE.plural,), ("delete",)))
    return tuple(rules)


def backstop_rbac_rules(
    providers: tuple[Kind, ...], leases: tuple[str, ...], permits: tuple[str, ...]
) -> tuple[RbacRule, ...]:
    """Return the RBAC rules of the backstop in a namespace of Clusters.

    It writes a RolloutPermit to withdraw permissions and release health checks. The gate rejects any other write.
    """
    rules = list(_BACKSTOP_RULES)
    for rule in rbac_rules_for(providers, _BACKSTOP_VERBS):
        # The backstop never watches, but a poll reads infrastructure machines only if it has all three read verbs.
        if INFRA_GROUP_PATTERN.fullmatch(rule.group):
            rules.append(replace(rule, verbs=READ_VERBS))
        else:
            rules.append(rule)
    rules.append(RbacRule(COORDINATION_GROUP, (LEASE.plural,), LEASE_NAMED_VERBS, leases))
    if permits:
        rules.append(RbacRule(GATE_GROUP, (ROLLOUT_PERMIT.plural,), ("get",), resource_names=permits))
        rules.append(RbacRule(GATE_GROUP, (f"{ROLLOUT_PERMIT.plural}/status",), ("update",), resource_names=permits))
    return tuple(rules)
