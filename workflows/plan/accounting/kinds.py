"""How each kind of object can reach a machine. A kind that is not listed here can do so in unknown ways."""

import json
import re
from enum import Enum, auto

from guards.kube.access import ARGO, CLUSTER, ROLLOUT_PERMIT
from workflows.verify.objects import APPLIERS, FLUX_SOURCE, Object
from workflows.verify.rules.appliers import OURS


class Role(Enum):
    """The way in which a change of an object can affect machines, which decides how `plan` examines the change."""

    MACHINE = auto()
    """An object of Cluster API, of one of its providers, or of a host inventory."""
    ORCHESTRATOR = auto()
    """A part of this tool. It can hold a machine, but replaces none for a commit."""
    APPLIER = auto()
    """An Argo CD or Flux object that applies other objects."""
    SOURCE = auto()
    """A Flux source."""
    DATA = auto()
    """A ConfigMap, a Secret, or what makes one. It reaches what refers to it."""
    APPLICATION = auto()
    """It reaches no machine, unless it names Cluster API."""
    UNKNOWN = auto()


MACHINE_DOMAINS = (CLUSTER.group, "metal3.io", "sidero.dev", "tinkerbell.org")
_COMMAND = r"\bkubectl\W.{0,80}\b(machines?|clusters?|servers?|bmh|md|kcp)\b"
_WORDS = r"machinedeployment|baremetalhost|clusterctl|talosctl|\bcluster-?api\b"
NAMES_MACHINES = re.compile("|".join((*map(re.escape, MACHINE_DOMAINS), _WORDS, _COMMAND)), re.IGNORECASE)
OF_PROVIDERS = re.compile(r"(baremetal-operator|capi|capi-[\w-]+|capm3|cabpt|cacppt|caph|capt|sidero|tink)-system")
"""The default namespaces of Cluster API and its bare-metal providers, which are mostly installed outside the tree."""
_DATA_KINDS = {
    *(("", "ConfigMap"), ("", "Secret"), ("bitnami.com", "SealedSecret")),
    *(("external-secrets.io", kind) for kind in ("ExternalSecret", "SecretStore", "ClusterSecretStore")),
}
_CORE_APPLICATION_KINDS = {
    *("Endpoints", "LimitRange", "Namespace", "PersistentVolume", "PersistentVolumeClaim", "Pod", "PodTemplate"),
    *("ReplicationController", "ResourceQuota", "Service", "ServiceAccount"),
}
_PASSIVE_GROUPS = ("rbac.authorization.k8s.io", "monitoring.coreos.com", "grafana.integreatly.org")
"""The API groups whose objects only permit or observe, so that they may even name Cluster API."""
_KUBERNETES_GROUPS = ("apiextensions", "apiregistration", "discovery", "networking", "node", "scheduling", "storage")
_APPLICATION_GROUPS = {
    *_PASSIVE_GROUPS,
    *("apps", "autoscaling", "batch", "policy", *(f"{name}.k8s.io" for name in _KUBERNETES_GROUPS)),
    *("gateway.networking.k8s.io", "snapshot.storage.k8s.io", "autoscaling.k8s.io", "externaldns.k8s.io"),
    *("cert-manager.io", "trust.cert-manager.io", "keda.sh", "volsync.backube", "postgresql.cnpg.io"),
    *("cilium.io", "metallb.io", "k8s.cni.cncf.io", "traefik.io", "traefik.containo.us", "gateway.envoyproxy.io"),
    *("networking.istio.io", "security.istio.io", "ceph.rook.io", "longhorn.io", "piraeus.io"),
    *("objectbucket.io", "gateway.kgateway.dev", "notification.toolkit.fluxcd.io", "image.toolkit.fluxcd.io"),
}
_ADMISSION = "admissionregistration.k8s.io"


def role_of(item: Object) -> Role:
    kind = item.group, item.kind
    if is_in(item.group, MACHINE_DOMAINS):
        return Role.MACHINE
    if kind in APPLIERS:
        return Role.APPLIER
    if item.group == FLUX_SOURCE:
        return Role.SOURCE
    if not item.group and item.version != "v1":  # such as a transformer of kustomize, or a document of Talos
        return Role.UNKNOWN
    if _is_of_orchestrator(item):
        return Role.ORCHESTRATOR
    if kind in _DATA_KINDS:
        return Role.DATA
    return Role.APPLICATION if _is_of_application(item) else Role.UNKNOWN


def _is_of_orchestrator(item: Object) -> bool:
    if item.is_a(ROLLOUT_PERMIT):
        return True
    if OURS not in item.name:
        return False
    # The name alone does not make an unknown kind harmless.
    return _is_of_application(item) or item.group == ARGO or (item.group, item.kind) == ("", "ConfigMap")


def _is_of_application(item: Object) -> bool:
    if not item.group:
        return item.kind in _CORE_APPLICATION_KINDS
    if item.group == _ADMISSION:  # a mutating webhook or policy can rewrite a pool
        return item.kind.startswith("Validating")
    return item.group in _APPLICATION_GROUPS or (item.group, item.kind) == (ARGO, "AppProject")


def is_add_on(item: Object) -> bool:
    return (item.group, item.kind) == (f"addons.{CLUSTER.group}", "HelmChartProxy")


def is_in(name: str, domains: tuple[str, ...]) -> bool:
    """Return whether an API group, or the prefix of a label or annotation, is one of the domains or below one."""
    return f".{name}".endswith(tuple(f".{domain}" for domain in domains))


def names_machines(item: Object) -> bool:
    """Return whether an object that is otherwise harmless may act on machines, as a provider or a Job can."""
    if item.group in _PASSIVE_GROUPS:
        return False
    return bool(OF_PROVIDERS.fullmatch(item.namespace) or NAMES_MACHINES.search(json.dumps(item.root.plain())))
