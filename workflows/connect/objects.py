"""Build the objects of the `connect` command, and plan the writes to the workload cluster. No I/O.

An account consists of a ServiceAccount, a token Secret, and a role with its binding for each namespace. The functions
compare the desired objects, which the config file needs, with the `live` ones in the cluster.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Literal, NamedTuple

from guards.checks.objects import NAMESPACE
from guards.kube.access import SECRET, Kind
from guards.kube.fields import get_label, get_list, get_str
from guards.kube.ports import Object
from guards.shared import node_test
from guards.shared.naming import KEY_PREFIX
from guards.shared.workload_access import AccessRule
from workflows.connect.accounts import ACCOUNT_NAMESPACE, Account, describe_grant
from workflows.connect.admin import explain_admin_risk
from workflows.manifests.metadata import build_manifest, build_metadata
from workflows.manifests.node_test.objects import build_node_test

RBAC = "rbac.authorization.k8s.io"
SERVICE_ACCOUNT = Kind("ServiceAccount", "", "serviceaccounts", ("v1",))
_RBAC_KINDS = tuple(
    Kind(name, RBAC, f"{name.lower()}s", ("v1",))
    for name in ("ClusterRole", "Role", "ClusterRoleBinding", "RoleBinding")
)
ACCOUNT_KINDS = {kind.name: kind for kind in (SERVICE_ACCOUNT, SECRET, *_RBAC_KINDS)}
"""In the order of creation: Kubernetes deletes a token whose ServiceAccount does not exist."""
DAEMON_SET = Kind("DaemonSet", "apps", "daemonsets", ("v1",))
_POD_KINDS = (
    Kind("ConfigMap", "", "configmaps", ("v1",)),
    Kind("Service", "", "services", ("v1",)),
    Kind("NetworkPolicy", "networking.k8s.io", "networkpolicies", ("v1",)),
    Kind("PriorityClass", "scheduling.k8s.io", "priorityclasses", ("v1",)),
    DAEMON_SET,
)
KINDS = {kind.name: kind for kind in (NAMESPACE, *ACCOUNT_KINDS.values(), *_POD_KINDS)}
"""The kinds of the accounts and of the node test, in the order of creation."""

ACCESS_LABEL = f"{KEY_PREFIX}workload-access"
"""The label of every object of the accounts and the node test, also of those that a GitOps tool applies."""
MANAGED_BY = "app.kubernetes.io/managed-by"
CONNECT_MANAGER = "capi-rollout-connect"
"""The value of MANAGED_BY on the objects that `connect` created. It changes and deletes no others."""


class ObjectRef(NamedTuple):
    kind: str
    namespace: str
    name: str

    def __str__(self) -> str:
        if self.namespace:
            return f"{self.kind} {self.namespace}/{self.name}"
        return f"{self.kind} {self.name}"


NODE_TEST_NAMESPACE = ObjectRef(NAMESPACE.name, "", node_test.NAMESPACE)
NODE_TEST_DAEMON_SET = ObjectRef(DAEMON_SET.name, node_test.NAMESPACE, node_test.DAEMON_SET)


@dataclass(frozen=True, slots=True)
class WriteRequest:
    verb: Literal["create", "update", "delete"]
    body: Object = field(repr=False)

    def __str__(self) -> str:
        return f"{self.verb} {object_ref(self.body)}"


def object_ref(manifest: Object) -> ObjectRef:
    metadata = manifest["metadata"]
    return ObjectRef(manifest["kind"], metadata.get("namespace", ""), metadata["name"])


def is_managed_by_connect(manifest: Object) -> bool:
    return get_label(manifest, MANAGED_BY) == CONNECT_MANAGER


def with_labels(manifest: Object, labels: Mapping[str, str]) -> Object:
    """Return a copy of the object that also has these labels."""
    metadata = dict(manifest["metadata"])
    existing_labels = metadata.get("labels") or {}
    metadata["labels"] = {**existing_labels, **labels}
    return manifest | {"metadata": metadata}


def build_objects(accounts: Iterable[Account], node_test_image: str) -> list[Object]:
    """Return the objects of the node test, if it has an image, and of the accounts.

    The test comes first, because an account has a Role in its namespace. The accounts' Secrets are empty: Kubernetes
    fills in the tokens.
    """
    manifests = build_node_test(node_test_image) if node_test_image else []
    for account in accounts:
        manifests += _account_objects(account)
    return [with_labels(manifest, {ACCESS_LABEL: "true"}) for manifest in manifests]


def _account_objects(account: Account) -> Iterator[Object]:
    name = account.name
    metadata = build_metadata(name, ACCOUNT_NAMESPACE)
    yield build_manifest("v1", "ServiceAccount", metadata, automountServiceAccountToken=False)

    annotations = {"kubernetes.io/service-account.name": name}
    token_metadata = build_metadata(name, ACCOUNT_NAMESPACE, annotations=annotations)
    yield build_manifest("v1", "Secret", token_metadata, type="kubernetes.io/service-account-token")

    for namespace in sorted({grant.namespace for grant in account.grants}):
        kind = _role_kind(namespace)
        rules = [_build_rbac_rule(grant) for grant in account.grants if grant.namespace == namespace]
        yield build_manifest(f"{RBAC}/v1", kind, build_metadata(name, namespace), rules=rules)
        yield build_manifest(
            f"{RBAC}/v1",
            f"{kind}Binding",
            build_metadata(name, namespace),
            roleRef={"apiGroup": RBAC, "kind": kind, "name": name},
            subjects=[{"kind": "ServiceAccount", "name": name, "namespace": ACCOUNT_NAMESPACE}],
        )


def _role_kind(namespace: str) -> str:
    """Return the kind of role for a grant. An empty namespace means the whole cluster."""
    return "Role" if namespace else "ClusterRole"


def _build_rbac_rule(grant: AccessRule) -> Object:
    rule = {"apiGroups": [grant.group], "resources": list(grant.resources), "verbs": list(grant.verbs)}
    if grant.names:
        rule["resourceNames"] = list(grant.names)
    return rule


def find_unmanaged(desired: Iterable[Object], live: Mapping[ObjectRef, Object]) -> list[ObjectRef]:
    """Return the desired objects that already exist, but that `connect` did not create."""
    unmanaged = []
    for manifest in desired:
        ref = object_ref(manifest)
        if ref in live and not is_managed_by_connect(live[ref]):
            unmanaged.append(ref)
    return unmanaged


def plan_upserts(desired: Iterable[Object], live: Mapping[ObjectRef, Object]) -> Iterator[WriteRequest]:
    """Yield the writes that create or update the desired objects. The caller has checked that `connect` owns them."""
    for manifest in desired:
        desired_object = with_labels(manifest, {MANAGED_BY: CONNECT_MANAGER})
        live_object = live.get(object_ref(desired_object))
        if live_object is None:
            yield WriteRequest("create", desired_object)
        elif live_object.get("roleRef") != desired_object.get("roleRef") or "aggregationRule" in live_object:
            # A roleRef is immutable, and Kubernetes overwrites the rules of an aggregated role.
            yield WriteRequest("delete", live_object)
            yield WriteRequest("create", desired_object)
        else:
            # Keep the live metadata, which has the resourceVersion and other tools' labels.
            desired_fields = {key: value for key, value in desired_object.items() if key != "metadata"}
            if _includes(live_object.get("spec"), desired_object.get("spec")):
                desired_fields.pop("spec", None)  # the live one also has the API server's defaults
            updated = with_labels(live_object | desired_fields, desired_object["metadata"]["labels"])
            if updated != live_object:
                yield WriteRequest("update", updated)


def _includes(live: object, desired: object) -> bool:
    """Return whether `live` equals `desired`, apart from further keys in its mappings."""
    if isinstance(live, dict) and isinstance(desired, dict):
        return all(_includes(live.get(key), value) for key, value in desired.items())
    if isinstance(live, list) and isinstance(desired, list):
        return len(live) == len(desired) and all(map(_includes, live, desired, strict=True))
    return live == desired


def is_terminating_namespace(live_object: Object) -> bool:
    return live_object.get("kind") == NAMESPACE.name and bool(get_str(live_object, "metadata", "deletionTimestamp"))


def plan_deletions(desired: Iterable[Object], live: Mapping[ObjectRef, Object]) -> list[WriteRequest]:
    """Return the deletions of what `connect` created and is no longer wanted, in the reverse order of creation."""
    desired_refs = {object_ref(manifest) for manifest in desired}
    to_delete = []
    for ref, live_object in live.items():
        if ref not in desired_refs and is_managed_by_connect(live_object) and not is_terminating_namespace(live_object):
            to_delete.append(ref)

    creation_order = list(KINDS)
    to_delete.sort(key=lambda ref: creation_order.index(ref.kind), reverse=True)
    return [WriteRequest("delete", live[ref]) for ref in to_delete]


def admin_warnings(accounts: Iterable[Account], live: Mapping[ObjectRef, Object]) -> Iterator[str]:
    """Yield a warning for each new grant with which an account could gain admin rights."""
    for account in accounts:
        for grant in account.grants:
            reason = explain_admin_risk(grant)
            if reason and not _is_granted(account, grant, live):
                yield f"{account.name} may {describe_grant(grant)}. That amounts to admin: {reason}"


def node_test_warnings(image: str, live: Mapping[ObjectRef, Object]) -> Iterator[str]:
    """Yield a warning if the node test would start to run this image."""
    containers = get_list(live.get(NODE_TEST_DAEMON_SET, {}), "spec", "template", "spec", "containers")
    if image and image not in [get_str(container, "image") for container in containers]:
        yield (
            f"preconditions.nodeTest runs two unprivileged pods on every Node, which must be able to pull {image} "
            f"({NODE_TEST_DAEMON_SET})"
        )


def _is_granted(account: Account, grant: AccessRule, live: Mapping[ObjectRef, Object]) -> bool:
    kind = _role_kind(grant.namespace)
    role = live.get(ObjectRef(kind, grant.namespace, account.name), {})
    is_bound = ObjectRef(f"{kind}Binding", grant.namespace, account.name) in live
    return is_bound and _build_rbac_rule(grant) in get_list(role, "rules")
