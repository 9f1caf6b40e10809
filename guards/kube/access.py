"""Which objects of the management cluster are used, and how: the one table behind every Role and every request.

The client, the simulator, the exported RBAC and each step's own permission check read it; an access that is not
listed here cannot happen.
"""

import re
from dataclasses import dataclass, replace
from functools import cache

CAPI = "cluster.x-k8s.io"
CONTROL_PLANE = "controlplane.cluster.x-k8s.io"
BOOTSTRAP = "bootstrap.cluster.x-k8s.io"
INFRASTRUCTURE = "infrastructure.cluster.x-k8s.io"
SIDERO, METAL3 = "metal.sidero.dev", "metal3.io"
ARGO = "argoproj.io"
COORDINATION = "coordination.k8s.io"
EVENTS = "events.k8s.io"
GATE = "capi-rollout.github.io"

READ = ("get", "list", "watch")
LEASE_CREATE, LEASE_NAMED = ("create",), ("get", "update")
"""What the steps do with a Lease: what is about to be created has no name yet that a Role could be bound to."""


@dataclass(frozen=True, slots=True)
class Kind:
    """A Kubernetes resource kind. `versions` lists the supported API versions in order of preference."""

    name: str
    group: str
    plural: str
    versions: tuple[str, ...]

    @property
    def resource(self) -> str:
        """The resource name in kubectl's syntax: `machines.cluster.x-k8s.io`, `secrets`."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    def __str__(self) -> str:
        return self.name


CLUSTER = Kind("Cluster", CAPI, "clusters", ("v1beta2", "v1beta1"))
MACHINE = Kind("Machine", CAPI, "machines", ("v1beta2", "v1beta1"))
MACHINE_SET = Kind("MachineSet", CAPI, "machinesets", ("v1beta2", "v1beta1"))
MACHINE_DEPLOYMENT = Kind("MachineDeployment", CAPI, "machinedeployments", ("v1beta2", "v1beta1"))
MACHINE_HEALTH_CHECK = Kind("MachineHealthCheck", CAPI, "machinehealthchecks", ("v1beta2", "v1beta1"))
TALOS_CONTROL_PLANE = Kind("TalosControlPlane", CONTROL_PLANE, "taloscontrolplanes", ("v1alpha3",))
TALOS_CONFIG = Kind("TalosConfig", BOOTSTRAP, "talosconfigs", ("v1alpha3",))
TALOS_CONFIG_TEMPLATE = Kind("TalosConfigTemplate", BOOTSTRAP, "talosconfigtemplates", ("v1alpha3",))
WORKFLOW = Kind("Workflow", ARGO, "workflows", ("v1alpha1",))
WORKFLOW_TEMPLATE_KIND = Kind("WorkflowTemplate", ARGO, "workflowtemplates", WORKFLOW.versions)
TASK_RESULT = Kind("WorkflowTaskResult", ARGO, "workflowtaskresults", WORKFLOW.versions)
LEASE = Kind("Lease", COORDINATION, "leases", ("v1",))
EVENT = Kind("Event", EVENTS, "events", ("v1",))
SECRET = Kind("Secret", "", "secrets", ("v1",))
ROLLOUT_PERMIT = Kind("RolloutPermit", GATE, "rolloutpermits", ("v1alpha1",))

INFRASTRUCTURE_GROUP = re.compile(r"(?=.{1,253}\Z)infrastructure(\.[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?)+")
"""Groups of infrastructure providers, by Cluster API's convention; the Talos control plane provider itself may read
`infrastructure.cluster.x-k8s.io` alone. No API of Kubernetes (core with its Secrets, apps, rbac …) begins like this:
none of them can be granted."""
KIND_NAME = re.compile(r"[A-Z][A-Za-z0-9]{0,62}")


def no_infrastructure(group: str, kind: str) -> str | None:
    """Why these cannot be the machines of an infrastructure provider; None = they can, and may be granted and read."""
    if not INFRASTRUCTURE_GROUP.fullmatch(group):
        return f"its group is {group!r}, expected one like {INFRASTRUCTURE}"
    if not KIND_NAME.fullmatch(kind) or kind == "Secret":
        return f"its kind is {kind!r}, expected one like MetalMachine"
    return None


def infrastructure_kind(kind: str, group: str, version: str) -> Kind:
    """Return the machine kind that an infrastructure template creates: MetalMachineTemplate -> MetalMachine.

    The plural is derived from the name, for offline use such as an export. A run uses API discovery instead.
    """
    name = kind.removesuffix("Template")
    return Kind(name, group, pluralized(name), (version,))


def pluralized(kind: str) -> str:
    """The resource of a kind, as the names of custom resources are made: MetalMachine -> metalmachines."""
    name = kind.lower()
    if re.search(r"(s|x|z|ch|sh)$", name):
        return f"{name}es"
    return f"{name[:-1]}ies" if re.search(r"[^aeiou]y$", name) else f"{name}s"


@dataclass(frozen=True, slots=True)
class Rule:
    """One row of a Role: these verbs on these resources of one API group."""

    group: str
    resources: tuple[str, ...]
    verbs: tuple[str, ...]
    names: tuple[str, ...] = ()
    """Of the objects that are meant; none = all."""

    def allows(self, verb: str, group: str, resource: str, name: str = "") -> bool:
        """As the API server reads it: a rule with names answers no question about all objects."""
        meant = not self.names or name in self.names
        return meant and group == self.group and resource in self.resources and verb in self.verbs


def rules_for(kinds: tuple[Kind, ...], verbs: tuple[str, ...]) -> tuple[Rule, ...]:
    """Return one rule per API group."""
    plurals = {one.group: dict.fromkeys(kind.plural for kind in kinds if kind.group == one.group) for one in kinds}
    return tuple(Rule(group, tuple(resources), verbs) for group, resources in plurals.items())


@cache
def cluster_rules(
    infrastructure_machines: tuple[tuple[str, str], ...],
    leases: tuple[str, ...],
    *,
    remediator: bool = False,
    permits: tuple[str, ...] = (),
    providers: tuple[Kind, ...] = (TALOS_CONTROL_PLANE, TALOS_CONFIG, TALOS_CONFIG_TEMPLATE),
) -> tuple[Rule, ...]:
    """What the steps need in a namespace that holds Clusters.

    `infrastructure_machines`: (group, plural) of the site. `leases`: the names of its Clusters' Leases.
    `permits`: the names of the RolloutPermits of its enforced Clusters.
    `providers`: the control-plane and bootstrap kinds of its Clusters.
    """
    capi = (CLUSTER, MACHINE, MACHINE_SET, MACHINE_DEPLOYMENT, MACHINE_HEALTH_CHECK)
    rules = [
        Rule(CAPI, tuple(kind.plural for kind in capi), READ),
        *rules_for(providers, READ),
        *(Rule(group, (plural,), READ) for group, plural in infrastructure_machines),
        Rule(COORDINATION, (LEASE.plural,), LEASE_CREATE),
        Rule(COORDINATION, (LEASE.plural,), LEASE_NAMED, leases),
        Rule(EVENTS, (EVENT.plural,), ("create",)),
    ]
    if permits:
        rules.append(Rule(GATE, (ROLLOUT_PERMIT.plural,), ("get",), permits))
        rules.append(Rule(GATE, (f"{ROLLOUT_PERMIT.plural}/status",), ("update",), permits))
    if remediator:
        rules.append(Rule(CAPI, (MACHINE.plural,), ("delete",)))
    return tuple(rules)


_RESULTS = Rule(ARGO, ("workflowtaskresults",), ("create", "patch"))
"""What every pod of a Workflow needs: its executor reports through them."""

RUN_RULES = (replace(_RESULTS, verbs=(*_RESULTS.verbs, "get", "update")), Rule(ARGO, (WORKFLOW.plural,), ("get",)))
"""What the steps need in the namespace their Workflow runs in: Argo's results, and a look at the own Workflow."""

HOOK_RULES = (_RESULTS,)
"""What the pod of a hook needs."""

SENSOR_RULES = (Rule(ARGO, (WORKFLOW.plural,), ("create",)),)
"""What the Sensor needs in the run namespace."""

EVENT_SOURCE_VERBS, BACKSTOP_VERBS = ("list", "watch"), ("list",)
"""What the EventSource and the backstop do with the control planes of a Cluster's namespace."""
EVENT_SOURCE_RULES = rules_for((TALOS_CONTROL_PLANE,), EVENT_SOURCE_VERBS)
BACKSTOP_RULES = rules_for((TALOS_CONTROL_PLANE,), BACKSTOP_VERBS)
"""Their rules where all control planes are TalosControlPlanes."""

BACKSTOP_RUN_RULES = (_RESULTS, Rule(ARGO, (WORKFLOW.plural,), ("get", "create")))
"""What the backstop needs in the run namespace: Argo's results, and runs to look for and to create."""
