"""Kubernetes kinds that only `doctor`, `init` and `install` read, with the user's credentials, and never a run."""

from typing import NamedTuple

from guards.kube.access import ARGO_GROUP, SECRET, Kind
from guards.kube.argo.applied import CONFIG_MAP
from workflows.holding.deployments import DEPLOYMENT, SERVICE_ACCOUNT
from workflows.holding.policy import POLICY
from workflows.manifests.kinds import EVENT_SOURCE, SENSOR

NAMESPACE = Kind("Namespace", "", "namespaces", ("v1",))
POD = Kind("Pod", "", "pods", ("v1",))
STORAGE_CLASS = Kind("StorageClass", "storage.k8s.io", "storageclasses", ("v1",))
EVENT_BUS = Kind("EventBus", ARGO_GROUP, "eventbus", ("v1alpha1",))
CLUSTER_TEMPLATE = Kind("ClusterWorkflowTemplate", ARGO_GROUP, "clusterworkflowtemplates", ("v1alpha1",))
CRD = Kind("CustomResourceDefinition", "apiextensions.k8s.io", "customresourcedefinitions", ("v1",))
_ADMISSION = "admissionregistration.k8s.io"
BINDING = Kind("ValidatingAdmissionPolicyBinding", _ADMISSION, "validatingadmissionpolicybindings", ("v1",))

ALL_NAMESPACES = ""  # also the namespace argument for a cluster-scoped kind


class ObjectKey(NamedTuple):
    kind: Kind
    namespace: str
    name: str


__all__ = [
    "ALL_NAMESPACES",
    "BINDING",
    "CLUSTER_TEMPLATE",
    "CONFIG_MAP",
    "CRD",
    "DEPLOYMENT",
    "EVENT_BUS",
    "EVENT_SOURCE",
    "NAMESPACE",
    "POD",
    "POLICY",
    "SECRET",
    "SENSOR",
    "SERVICE_ACCOUNT",
    "STORAGE_CLASS",
    "ObjectKey",
]
