"""The single table of the management cluster's resources and verbs that this project uses.

The client, the simulator, the exported RBAC and each step's permission check all read it, so an access that is not
listed here cannot happen.

The first half defines a `Kind` for each resource. The second half, from `RbacRule` on, says who may do what with them.
Rights are needed in two places: `cluster_rbac_rules` and `backstop_rbac_rules` apply in each namespace that has Clusters, while
`RUN_RULES` and the like apply in the namespace of the Workflows.

A *drill* tests a site's checks and hooks without replacing a machine. A *trial* starts a pod to see whether it can run.
"""

import re
from dataclasses import dataclass, replace
from functools import cache

from guards.shared.naming import WORKFLOW_TEMPLATE

CAPI_GROUP = "cluster.x-k8s.io"
CONTROL_PLANE_GROUP = "controlplane.cluster.x-k8s.io"
BOOTSTRAP_GROUP = "bootstrap.cluster.x-k8s.io"
INFRA_GROUP = "infrastructure.cluster.x-k8s.io"
SIDERO_GROUP = "metal.sidero.dev"
METAL3_GROUP = "metal3.io"
ARGO_GROUP = "argoproj.io"
COORDINATION_GROUP = "coordination.k8s.io"
EVENTS_GROUP = "events.k8s.io"
GATE_GROUP = "capi-rollout.github.io"

CLUSTER_WIDE = ""
"""The namespace of a request for a cluster-scoped kind, or for the objects of all namespaces."""
ANY_LABELS = ""
"""The label selector that matches every object."""

READ_VERBS = ("get", "list", "watch")
# The verbs that the steps use on Leases. `create` is separate because RBAC cannot restrict it to a name.
LEASE_CREATE_VERBS = ("create",)
LEASE_NAMED_VERBS = ("get", "update")


@dataclass(frozen=True, slots=True)
class Kind:
    """A Kubernetes resource kind. `versions` lists the supported API versions in order of preference."""

    name: str
    group: str
    plural: str
    versions: tuple[str, ...]
    field_selector: str = ""
    """The field selector that is sent with each list request for this kind. Empty to list all objects."""

    def where(self, field: str, value: str) -> "Kind":
        """Return the kind for a list of only those objects that have this value, which must be a Kubernetes name."""
        return replace(self, field_selector=f"{field}={value}")

    @property
    def resource(self) -> str:
        """The resource name in kubectl's syntax: `machines.cluster.x-k8s.io`, `secrets`."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    def __str__(self) -> str:
        return self.name


CLUSTER = Kind("Cluster", CAPI_GROUP, "clusters", ("v1beta2", "v1beta1"))
MACHINE = Kind("Machine", CAPI_GROUP, "machines", ("v1beta2", "v1beta1"))
MACHINE_SET = Kind("MachineSet", CAPI_GROUP, "machinesets", ("v1beta2", "v1beta1"))
MACHINE_DEPLOYMENT = Kind("MachineDeployment", CAPI_GROUP, "machinedeployments", ("v1beta2", "v1beta1"))
MACHINE_HEALTH_CHECK = Kind("MachineHealthCheck", CAPI_GROUP, "machinehealthchecks", ("v1beta2", "v1beta1"))
TALOS_CONTROL_PLANE = Kind("TalosControlPlane", CONTROL_PLANE_GROUP, "taloscontrolplanes", ("v1alpha3",))
TALOS_CONFIG = Kind("TalosConfig", BOOTSTRAP_GROUP, "talosconfigs", ("v1alpha3",))
TALOS_CONFIG_TEMPLATE = Kind("TalosConfigTemplate", BOOTSTRAP_GROUP, "talosconfigtemplates", ("v1alpha3",))
WORKFLOW = Kind("Workflow", ARGO_GROUP, "workflows", ("v1alpha1",))
WORKFLOW_TEMPLATE_KIND = Kind("WorkflowTemplate", ARGO_GROUP, "workflowtemplates", WORKFLOW.versions)
TASK_RESULT = Kind("WorkflowTaskResult", ARGO_GROUP, "workflowtaskresults", WORKFLOW.versions)
LEASE = Kind("Lease", COORDINATION_GROUP, "leases", ("v1",))
EVENT = Kind("Event", EVENTS_GROUP, "events", ("v1",))
SECRET = Kind("Secret", "", "secrets", ("v1",))
CLAIM = Kind("PersistentVolumeClaim", "", "persistentvolumeclaims", ("v1",))
TALOS_PROVIDER = Kind("Deployment", "apps", "deployments", ("v1",))
# Where the Talos bootstrap provider's manifests put its Deployment.
TALOS_PROVIDER_NAMESPACE = "cabpt-system"
TALOS_PROVIDER_NAME = "cabpt-controller-manager"
ENDPOINT_SLICE = Kind("EndpointSlice", "discovery.k8s.io", "endpointslices", ("v1",))
ROLLOUT_PERMIT = Kind("RolloutPermit", GATE_GROUP, "rolloutpermits", ("v1alpha1",))

# An API group is a DNS name: at most 253 characters, in labels of at most 63.
_DNS_LABEL = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
INFRA_GROUP_PATTERN = re.compile(rf"(?=.{{1,253}}\Z)infrastructure(\.{_DNS_LABEL})+")
"""The pattern of infrastructure providers' API groups, which by Cluster API's convention start with `infrastructure.`.

No built-in Kubernetes group matches, so naming an infrastructure kind can never grant access to Secrets, Deployments or
RBAC objects. The Talos control-plane provider is more limited still: it may read only
`infrastructure.cluster.x-k8s.io`.
"""
KIND_NAME_PATTERN = re.compile(r"[A-Z][A-Za-z0-9]{0,62}")


def not_infrastructure_reason(group: str, kind: str) -> str | None:
    """Return why this API group and kind cannot be an infrastructure machine, or None if they can.

    A kind must pass this check before it is read or added to an RBAC Role.
    """
    if not INFRA_GROUP_PATTERN.fullmatch(group):
        return f"its group is {group!r}, expected one like {INFRA_GROUP}"
    if not KIND_NAME_PATTERN.fullmatch(kind) or kind == "Secret":
        return f"its kind is {kind!r}, expected one like MetalMachine"
    return None


def infrastructure_kind(kind: str, group: str, version: str) -> Kind:
    """Return the machine kind that an infrastructure template creates: MetalMachineTemplate -> MetalMachine.

    The kind's plural is guessed from its name, because commands such as `export` work without a cluster. A run looks up
    the plural through API discovery.
    """
    name = kind.removesuffix("Template")
    return Kind(name, group, pluralize_kind(name), (version,))


def pluralize_kind(kind: str) -> str:
    """Return a kind's plural resource name by the usual CRD convention: MetalMachine -> metalmachines."""
    name = kind.lower()
    if re.search(r"(s|x|z|ch|sh)$", name):
        return f"{name}es"
    if re.search(r"[^aeiou]y$", name):
        return f"{name[:-1]}ies"
    return f"{name}s"


@dataclass(frozen=True, slots=True)
class RbacRule:
    """One RBAC rule of a Role: the allowed verbs on resources of one API group."""

    group: str
    resources: tuple[str, ...]
    verbs: tuple[str, ...]
    resource_names: tuple[str, ...] = ()
    """The names of the objects that the rule applies to. Empty for all objects."""

    def allows(self, verb: str, group: str, resource: str, name: str = "") -> bool:
        """Return whether this RBAC rule allows the request.

        If the rule lists resource names, the request must name one of them.
        """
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
    """Return those of the rules that allow only reading."""
    return tuple(rule for rule in rules if set(rule.verbs).issubset(READ_VERBS))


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
    `leases` names the Clusters' Leases. `permits` names the RolloutPermits of the Clusters in enforce mode. `providers`
    holds the Clusters' control-plane and bootstrap kinds. `remediator` adds the permission to delete Machines.
    """
    capi_kinds = (CLUSTER, MACHINE, MACHINE_SET, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK)
    rules = [
        RbacRule(CAPI_GROUP, tuple(kind.plural for kind in capi_kinds), READ_VERBS),
        *rbac_rules_for(providers, READ_VERBS),
        *(RbacRule(group, (plural,), READ_VERBS) for group, plural in infrastructure_machines),
        RbacRule(COORDINATION_GROUP, (LEASE.plural,), LEASE_CREATE_VERBS),
        RbacRule(COORDINATION_GROUP, (LEASE.plural,), LEASE_NAMED_VERBS, leases),
        RbacRule(EVENTS_GROUP, (EVENT.plural,), ("create",)),
    ]
    if permits:
        rules.append(RbacRule(GATE_GROUP, (ROLLOUT_PERMIT.plural,), ("get",), resource_names=permits))
        rules.append(RbacRule(GATE_GROUP, (f"{ROLLOUT_PERMIT.plural}/status",), ("update",), resource_names=permits))
    if remediator:
        rules.append(RbacRule(CAPI_GROUP, (MACHINE.plural,), ("delete",)))
    return tuple(rules)


_GET_WORKFLOWS = RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("get",))
_WRITE_TASK_RESULTS = RbacRule(ARGO_GROUP, (TASK_RESULT.plural,), ("create", "patch"))
"""The RBAC rule that every Workflow pod needs: Argo's executor reports through WorkflowTaskResults."""

RUN_RULES = (
    RbacRule(ARGO_GROUP, (TASK_RESULT.plural,), ("create", "patch", "get", "update")),
    _GET_WORKFLOWS,
)
"""The RBAC rules that the steps need in their Workflow's namespace: to write task results and read the Workflow."""

POD_EVENT_RULES = (RbacRule(EVENTS_GROUP, (EVENT.plural,), ("list",)),)
"""The RBAC rules in the Workflows' namespace for finding out why the pod of a hook or a trial cannot start."""

DRILL_RULES = (_WRITE_TASK_RESULTS, _GET_WORKFLOWS, *POD_EVENT_RULES)
"""The RBAC rules that a drill's own pods need in their Workflow's namespace."""


HOOK_RULES = (_WRITE_TASK_RESULTS,)
"""The RBAC rules that a hook's pod needs."""

_GET_TEMPLATE = RbacRule(ARGO_GROUP, (WORKFLOW_TEMPLATE_KIND.plural,), ("get",), resource_names=(WORKFLOW_TEMPLATE,))

SUBMITTER_RULES = (_WRITE_TASK_RESULTS, RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("get", "create")), _GET_TEMPLATE)
"""The RBAC rules that a rollout step of a user's Workflow needs, all in the Workflows' namespace."""

GUARDS_RULES = (_WRITE_TASK_RESULTS, _GET_WORKFLOWS, _GET_TEMPLATE)
"""The RBAC rules that the public guards need in the Workflows' namespace: for the settings and the Lease's holder."""

SENSOR_RULES = (RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("create",)),)
"""The RBAC rules that the Argo Events Sensor needs to create Workflows in their namespace."""

# The RBAC verbs that the Argo EventSource and the backstop need on the objects of providers.
EVENT_SOURCE_VERBS = ("list", "watch")
BACKSTOP_VERBS = ("get", "list")
EVENT_SOURCE_RULES = rbac_rules_for((TALOS_CONTROL_PLANE,), EVENT_SOURCE_VERBS)


# The backstop is the periodic job that starts the runs which Argo Events has failed to trigger.
BACKSTOP_RULES = (
    *rbac_rules_for((CLUSTER,), ("get",)),
    *rbac_rules_for((MACHINE, MACHINE_SET, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK), ("list",)),
    RbacRule(COORDINATION_GROUP, (LEASE.plural,), LEASE_CREATE_VERBS),
)
"""The part of `backstop_rbac_rules` that is the same in every namespace."""

BACKSTOP_RUN_RULES = (
    _WRITE_TASK_RESULTS,
    RbacRule(ARGO_GROUP, (WORKFLOW.plural,), ("get", "list", "create")),
    _GET_TEMPLATE,
)
"""The RBAC rules that the backstop needs in the Workflows' namespace, apart from those for the settings ConfigMaps."""


def backstop_rbac_rules(
    providers: tuple[Kind, ...], leases: tuple[str, ...], permits: tuple[str, ...]
) -> tuple[RbacRule, ...]:
    """Return the RBAC rules of the backstop, the periodic job that starts missed runs, in a namespace of Clusters.

    The backstop may read RolloutPermits but not write them, so it cannot grant a permit.
    """
    rules = list(BACKSTOP_RULES)
    for rule in rbac_rules_for(providers, BACKSTOP_VERBS):
        # The backstop never watches, but a poll reads infrastructure machines only if it has all three read verbs.
        if INFRA_GROUP_PATTERN.fullmatch(rule.group):
            rules.append(replace(rule, verbs=READ_VERBS))
        else:
            rules.append(rule)
    rules.append(RbacRule(COORDINATION_GROUP, (LEASE.plural,), LEASE_NAMED_VERBS, leases))
    if permits:
        rules.append(RbacRule(GATE_GROUP, (ROLLOUT_PERMIT.plural,), ("get",), resource_names=permits))
    return tuple(rules)
