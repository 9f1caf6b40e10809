"""Which RBAC rules let their holder take over a cluster.

Some rights look narrow but lead to others. For example, whoever may create a pod can mount any Secret of its namespace.
`connect` asks the operator before it grants such a right. In the patterns below, the core API group is empty, as in
`/pods`.
"""

from collections.abc import Iterator
from fnmatch import fnmatchcase

from guards.shared.workload_access import AccessRule

_READ_VERBS = frozenset({"get", "list", "watch"})
_DELETE_VERBS = frozenset({"delete", "deletecollection"})

# Each table maps a risk to the space-separated GROUP/RESOURCE patterns that carry it.
_RISKS_OF_ANY_VERB = {  # a WebSocket connection to these subresources needs only `get`
    "it can use the credentials and the network of those pods": "/pods/exec /pods/attach /pods/portforward /pods/proxy",
    "it can run commands in every pod of those Nodes": "/nodes/proxy",
    "it can reach those Services, whatever the network policies say": "/services/proxy",
}
_RISKS_OF_ANY_WRITE = {
    "it can change who may do what": "rbac.authorization.k8s.io/*",
    "it can switch off admission control, or read and change other requests": "admissionregistration.k8s.io/*",
}
_RISKS_OF_CREATE_OR_UPDATE = {
    "it can run any code, with any ServiceAccount and Secret of the namespace": (
        "/pods /pods/ephemeralcontainers /replicationcontrollers apps/deployments apps/replicasets apps/statefulsets "
        "apps/daemonsets apps/controllerrevisions batch/jobs batch/cronjobs"
    ),
    "it can obtain a client certificate for another user": "certificates.k8s.io/*",
    "it can redirect API requests to its own server": "apiregistration.k8s.io/* apiextensions.k8s.io/*",
    "it can expose a Node's files to a pod": "/persistentvolumes",
    "it can lift Pod Security admission": "/namespaces /namespaces/*",
    "it can make a privileged controller act for it": "argoproj.io/* *.fluxcd.io/* *cluster.x-k8s.io/* talos.dev/*",
}


def explain_admin_risk(grant: AccessRule) -> str:
    """Return why a rule amounts to admin, or "" if no reason is known."""
    return grant.amounts_to_admin or "; ".join(_find_risks(grant))


def _find_risks(grant: AccessRule) -> Iterator[str]:
    writes = set(grant.verbs) - _READ_VERBS
    patterns_by_reason = dict(_RISKS_OF_ANY_VERB)
    if writes:
        patterns_by_reason |= _RISKS_OF_ANY_WRITE
    if writes - _DELETE_VERBS:
        patterns_by_reason |= _RISKS_OF_CREATE_OR_UPDATE
        if grant.namespace in ("", "kube-system"):
            patterns_by_reason["it can reconfigure the cluster's own components"] = "/configmaps"

    for reason, patterns in patterns_by_reason.items():
        if any(_covers(grant, pattern) for pattern in patterns.split()):
            yield reason


def _covers(grant: AccessRule, pattern: str) -> bool:
    return any(fnmatchcase(f"{grant.group}/{resource}", pattern) for resource in grant.resources)
