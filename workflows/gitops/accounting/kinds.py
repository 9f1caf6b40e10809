"""Classify Kubernetes objects by how a change to them can affect machines.

An edited MachineDeployment affects machines directly, an edited ConfigMap only through its consumers, and an edited
Ingress not at all. The lists here are allowlists: any other kind has the role `UNKNOWN`, and `plan` reports its
change.
"""

import json
import re
from enum import Enum, auto

from guards.kube.access import ARGO_GROUP, CLUSTER, ROLLOUT_PERMIT
from workflows.gitops.objects import APPLIER_KINDS, FLUX_SOURCE_GROUP, Object
from workflows.gitops.rules.appliers import TOOL_NAME


class Role(Enum):
    """The way in which a change of an object can affect machines, which decides how `plan` examines the change."""

    MACHINE = auto()
    """An object of Cluster API, of one of its providers, or of a host inventory."""
    ORCHESTRATOR = auto()
    """A part of this tool. Changing it can delay a replacement, but cannot cause one."""
    APPLIER = auto()
    """An Argo CD or Flux object that applies other objects."""
    SOURCE = auto()
    """A Flux source."""
    DATA = auto()
    """A ConfigMap, a Secret, or an object that generates a Secret. A change affects the objects that refer to it."""
    APPLICATION = auto()
    """A part of an ordinary application. It affects no machine, unless it mentions Cluster API."""
    UNKNOWN = auto()


MACHINE_DOMAINS = (CLUSTER.group, "metal3.io", "sidero.dev", "tinkerbell.org")
_KUBECTL_PATTERN = r"\bkubectl\W.{0,80}\b(machines?|clusters?|servers?|bmh|md|kcp)\b"
"""Matches `kubectl` with a machine resource or its short name within 80 characters, about one command line."""
_KEYWORD_PATTERN = r"machinedeployment|baremetalhost|clusterctl|talosctl|\bcluster-?api\b"
_DOMAIN_PATTERN = "|".join(re.escape(domain) for domain in MACHINE_DOMAINS)
MACHINE_KEYWORDS = re.compile(f"{_DOMAIN_PATTERN}|{_KEYWORD_PATTERN}|{_KUBECTL_PATTERN}", re.IGNORECASE)
"""Matches text that suggests access to machines, such as `kubectl delete machine` in the script of a Job."""
PROVIDER_NAMESPACES = re.compile(
    r"(baremetal-operator|capi|capi-[\w-]+|capm3|cabpt|cacppt|caph|capt|sidero|tink)-system"
    r"|[\w-]+-(bootstrap|control-plane|infrastructure|ipam)-system"
)
"""The namespaces in which clusterctl and the Operator's chart install providers, mostly from outside the tree."""

_CORE_GROUP = ""
_DATA_KINDS = {
    (_CORE_GROUP, "ConfigMap"),
    (_CORE_GROUP, "Secret"),
    ("bitnami.com", "SealedSecret"),
    ("external-secrets.io", "ExternalSecret"),
    ("external-secrets.io", "SecretStore"),
    ("external-secrets.io", "ClusterSecretStore"),
}
_CORE_APPLICATION_KINDS = {
    "Endpoints",
    "LimitRange",
    "Namespace",
    "PersistentVolume",
    "PersistentVolumeClaim",
    "Pod",
    "PodTemplate",
    "ReplicationController",
    "ResourceQuota",
    "Service",
    "ServiceAccount",
}

_PASSIVE_GROUPS = ("rbac.authorization.k8s.io", "monitoring.coreos.com", "grafana.integreatly.org")
"""The API groups whose objects only permit or observe, so that they may even name Cluster API."""
_KUBERNETES_GROUPS = ("apiextensions", "apiregistration", "discovery", "networking", "node", "scheduling", "storage")
_APPLICATION_GROUPS = {
    *_PASSIVE_GROUPS,
    # Kubernetes and its own add-ons
    "apps",
    "autoscaling",
    "batch",
    "policy",
    *(f"{name}.k8s.io" for name in _KUBERNETES_GROUPS),
    "gateway.networking.k8s.io",
    "snapshot.storage.k8s.io",
    "autoscaling.k8s.io",
    "externaldns.k8s.io",
    # Common operators
    "cert-manager.io",
    "trust.cert-manager.io",
    "keda.sh",
    "volsync.backube",
    "postgresql.cnpg.io",
    "cilium.io",
    "metallb.io",
    "k8s.cni.cncf.io",
    "traefik.io",
    "traefik.containo.us",
    "gateway.envoyproxy.io",
    "networking.istio.io",
    "security.istio.io",
    "ceph.rook.io",
    "longhorn.io",
    "piraeus.io",
    "objectbucket.io",
    "gateway.kgateway.dev",
    "notification.toolkit.fluxcd.io",
    "image.toolkit.fluxcd.io",
}
_ADMISSION_GROUP = "admissionregistration.k8s.io"


def classify_resource(resource: Object) -> Role:
    group_and_kind = resource.group, resource.kind
    if is_in_domains(resource.group, MACHINE_DOMAINS):
        return Role.MACHINE
    if group_and_kind in APPLIER_KINDS:
        return Role.APPLIER
    if resource.group == FLUX_SOURCE_GROUP:
        return Role.SOURCE
    # A kustomize transformer or a Talos document has no API group either, but is not a core Kubernetes object.
    if resource.group == _CORE_GROUP and resource.version != "v1":
        return Role.UNKNOWN
    if _belongs_to_orchestrator(resource):
        return Role.ORCHESTRATOR
    if group_and_kind in _DATA_KINDS:
        return Role.DATA
    return Role.APPLICATION if _is_application_kind(resource) else Role.UNKNOWN


def _belongs_to_orchestrator(resource: Object) -> bool:
    if resource.is_kind(ROLLOUT_PERMIT):
        return True
    if TOOL_NAME not in resource.name:
        return False
    # The name alone does not make an unknown kind harmless.
    is_config_map = resource.group == _CORE_GROUP and resource.kind == "ConfigMap"
    return _is_application_kind(resource) or resource.group == ARGO_GROUP or is_config_map


def _is_application_kind(resource: Object) -> bool:
    if resource.group == _CORE_GROUP:
        return resource.kind in _CORE_APPLICATION_KINDS
    if resource.group == _ADMISSION_GROUP:  # a mutating webhook or policy can rewrite a pool
        return resource.kind.startswith("Validating")
    if resource.group == ARGO_GROUP:
        return resource.kind == "AppProject"
    return resource.group in _APPLICATION_GROUPS


def is_add_on(resource: Object) -> bool:
    """Return whether the object makes Cluster API install a Helm chart in workload clusters."""
    return (resource.group, resource.kind) == (f"addons.{CLUSTER.group}", "HelmChartProxy")


def is_in_domains(name: str, domains: tuple[str, ...]) -> bool:
    """Return whether an API group, or the prefix of a label or annotation, is one of the domains or below one."""
    return any(name == domain or name.endswith(f".{domain}") for domain in domains)


def may_affect_machines(resource: Object) -> bool:
    """Return whether an object that is otherwise harmless may act on machines, as a provider or a Job can."""
    if resource.group in _PASSIVE_GROUPS:
        return False
    if PROVIDER_NAMESPACES.fullmatch(resource.namespace):
        return True
    return bool(MACHINE_KEYWORDS.search(json.dumps(resource.root.to_python())))
