"""Parse the directories of a Node in which a pod, or a workload's template, can keep an application's data. No I/O.

Kubernetes does not show what is in a `hostPath`, so every writable one counts, with these exceptions:

- DaemonSets and static pods, which start afresh on each new Node.
- Devices, sockets, and the directories of the system, which a successor has too.
- The pods of Rook and Longhorn. A `storage` entry covers their data, or the user is asked about the whole system.
"""

import posixpath
import re
from dataclasses import dataclass
from datetime import datetime

from guards.kube.fields import (
    get_annotation,
    get_bool,
    get_controller_ref,
    get_dict,
    get_label,
    get_list,
    get_metadata_map,
    get_str,
    get_str_dict,
    get_time,
    require_str,
)
from guards.kube.ports import Object
from guards.storage.affinity import AffinityTerm, Requirement, parse_affinity_term

_TYPES_WITHOUT_DATA = ("Socket", "CharDevice", "BlockDevice")
_SYSTEM_PATH = re.compile(
    r"""
      /(etc|usr|var|var/lib)?   # only as a whole: applications keep data in such places as /etc/pihole and /usr/local
    | ( /(dev|proc|sys|run(?!/media)|tmp|boot) | /var/(run|lock|tmp|log|cache)
      | (/usr)?/(s?bin|lib|lib64|libexec) | /usr/(src|local/s?bin|share/(zoneinfo|ca-certificates))
      | /etc/(localtime|timezone|hosts|hostname|resolv\.conf|machine-id|os-release|passwd|group|ssl|pki)
      | /etc/(kubernetes|cni|containerd|systemd|udev|modprobe\.d|iscsi|multipath|lvm)
      | /opt/cni | /var/lib/(cni|containerd|containers|docker|etcd)
      | .*/kubelet/(plugins|plugins_registry|device-plugins|pod-resources|pods)
      | /var/lib/(rook|longhorn) | .*\.csi\.ceph\.com   # the last has the logs of Ceph's CSI controller
      )(/.*)?
    | .*/kubelet | .*\.sock(et)?
    """,
    re.VERBOSE,
)
_STORAGE_SYSTEM_LABELS = ("rook_cluster", "longhorn.io/managed-by")
_PROVISIONER_HELPER = re.compile(r".+-pvc-[-0-9a-f]{36}")
"""The name of the pod with which local-path or OpenEBS creates or deletes the directory of a PersistentVolume."""
_SCHEDULED_TIME = re.compile(r"-\d{8}$")  # which a CronJob appends to the names of its Jobs


@dataclass(frozen=True, slots=True, kw_only=True)
class PathUser:
    """A pod or a template, with the directories that it can write to."""

    workload: str
    """`NAMESPACE/NAME` of the pod's owner, such as its Deployment or CronJob, or of a pod that has none."""
    description: str  # such as `pod db/postgres-0`; it names the owner if the pod's name is random
    paths: frozenset[str]
    node_name: str = ""  # empty for a template, and for a pod that is not scheduled
    recreated_at: datetime | None = None
    """When a controller created this pod, perhaps to replace an evicted one. None for any other pod, or a template."""
    is_template: bool = False
    terms: tuple[AffinityTerm, ...] = ()  # it runs on the Nodes that one of them selects; without any, on all Nodes
    tolerated_keys: frozenset[str] = frozenset()  # the empty key tolerates every taint


def parse_pod(pod: Object) -> PathUser | None:
    """Return the pod if it can keep data on its Node."""
    paths = _data_paths(pod)
    if not paths:
        return None
    namespace, name = require_str(pod, "metadata", "namespace"), require_str(pod, "metadata", "name")
    owner = get_controller_ref(pod) or {}
    kind, owner_name = get_str(owner, "kind"), get_str(owner, "name")
    is_static = kind == "Node" or get_annotation(pod, "kubernetes.io/config.mirror") is not None
    if is_static or kind == "DaemonSet" or (not owner and _PROVISIONER_HELPER.fullmatch(name)):
        return None

    if kind == "ReplicaSet" and (revision := get_label(pod, "pod-template-hash")):
        kind, owner_name = "Deployment", owner_name.removesuffix(f"-{revision}")
    elif kind == "Job" and _SCHEDULED_TIME.search(owner_name):
        kind, owner_name = "CronJob", _SCHEDULED_TIME.sub("", owner_name)
    workload = f"{namespace}/{owner_name or name}"
    spec = get_dict(pod, "spec")
    return PathUser(
        workload=workload,
        description=f"pod {namespace}/{name}" if kind in ("", "StatefulSet") else f"{kind} {workload}",
        paths=paths,
        node_name=get_str(spec, "nodeName"),
        recreated_at=get_time(pod, "metadata", "creationTimestamp") if owner else None,
        terms=_node_terms(spec),
        tolerated_keys=_tolerated_keys(spec),
    )


def parse_template(kind: str, controller: Object) -> PathUser:
    """Return the pod template of a Deployment or StatefulSet, even if it has no such directory."""
    workload = f"{require_str(controller, 'metadata', 'namespace')}/{require_str(controller, 'metadata', 'name')}"
    template = get_dict(controller, "spec", "template")
    spec = get_dict(template, "spec")
    terms = _node_terms(spec)
    if node_name := get_str(spec, "nodeName"):
        terms = (AffinityTerm((), (Requirement("metadata.name", "In", (node_name,)),)),)
    return PathUser(
        workload=workload,
        description=f"{kind} {workload}",
        paths=_data_paths(template),
        is_template=True,
        terms=terms,
        tolerated_keys=_tolerated_keys(spec),
    )


def _data_paths(pod: Object) -> frozenset[str]:
    directories = {}
    for volume in get_list(pod, "spec", "volumes"):
        source = get_dict(volume, "hostPath")
        if source and get_str(source, "type") not in _TYPES_WITHOUT_DATA:
            directories[get_str(volume, "name")] = get_str(source, "path")
    if not directories or get_metadata_map(pod, "labels").keys() & _STORAGE_SYSTEM_LABELS:
        return frozenset()

    paths = set()
    for container in (*get_list(pod, "spec", "initContainers"), *get_list(pod, "spec", "containers")):
        for mount in get_list(container, "volumeMounts"):
            directory = directories.get(get_str(mount, "name"))
            if directory and not get_bool(mount, "readOnly"):
                below = get_str(mount, "subPath") or get_str(mount, "subPathExpr")
                paths.add(posixpath.normpath("/" + f"{directory}/{below}".lstrip("/")))
    return frozenset(path for path in paths if not _SYSTEM_PATH.fullmatch(path))


def _node_terms(spec: Object) -> tuple[AffinityTerm, ...]:
    """Return the terms of the required node affinity, each narrowed by the `nodeSelector`."""
    labels = tuple(Requirement(key, "In", (value,)) for key, value in get_str_dict(spec, "nodeSelector").items())
    required = get_dict(spec, "affinity", "nodeAffinity", "requiredDuringSchedulingIgnoredDuringExecution")
    terms = [parse_affinity_term(term) for term in get_list(required, "nodeSelectorTerms")]
    if not terms:
        return (AffinityTerm(labels, ()),) if labels else ()
    return tuple(AffinityTerm((*labels, *term.match_expressions), term.match_fields) for term in terms)


def _tolerated_keys(spec: Object) -> frozenset[str]:
    return frozenset(get_str(toleration, "key") for toleration in get_list(spec, "tolerations"))
