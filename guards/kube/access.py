"""The kinds of the management cluster's resources that this project uses.

The client, the simulator and the exported manifests share these definitions. `guards.kube.rbac` says who may do what
with them.
"""

import re
from dataclasses import dataclass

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
    field_selector: str = ""  # sent with each list and watch request; empty for all objects

    def where(self, field: str, value: str) -> Kind:
        """Return the kind for a list of only those objects that have this value, which must be a Kubernetes name."""
        return Kind(self.name, self.group, self.plural, self.versions, field_selector=f"{field}={value}")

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
CRON_WORKFLOW = Kind("CronWorkflow", ARGO_GROUP, "cronworkflows", WORKFLOW.versions)
TASK_RESULT = Kind("WorkflowTaskResult", ARGO_GROUP, "workflowtaskresults", WORKFLOW.versions)
LEASE = Kind("Lease", COORDINATION_GROUP, "leases", ("v1",))
EVENT = Kind("Event", EVENTS_GROUP, "events", ("v1",))
SECRET = Kind("Secret", "", "secrets", ("v1",))
CLAIM = Kind("PersistentVolumeClaim", "", "persistentvolumeclaims", ("v1",))
TALOS_PROVIDER = Kind("Deployment", "apps", "deployments", ("v1",))
# Where clusterctl and the Cluster API Operator's chart put the Talos bootstrap provider's Deployment.
TALOS_PROVIDER_NAMESPACES = ("cabpt-system", "talos-bootstrap-system")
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
