"""The objects that make up the accounts in a workload cluster, and the writes that bring them about. No I/O."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Literal

from guards.kube.access import SECRET, Kind
from guards.kube.fields import items, label
from guards.kube.ports import Object
from guards.shared.naming import MARK
from guards.shared.workload_access import Grant
from workflows.connect.accounts import HOME, Account, described
from workflows.connect.admin import why_admin
from workflows.manifests.metadata import manifest, metadata

RBAC = "rbac.authorization.k8s.io"
SERVICE_ACCOUNT = Kind("ServiceAccount", "", "serviceaccounts", ("v1",))
ROLES = tuple(
    Kind(name, RBAC, f"{name.lower()}s", ("v1",))
    for name in ("ClusterRole", "Role", "ClusterRoleBinding", "RoleBinding")
)
KINDS = {kind.name: kind for kind in (SERVICE_ACCOUNT, SECRET, *ROLES)}
"""In the order of creation: Kubernetes deletes a token whose ServiceAccount does not exist."""

WORKLOAD = f"{MARK}workload-access"
"""The label of every object of the accounts, also of those that a GitOps tool applies."""
MANAGED_BY, CONNECT = "app.kubernetes.io/managed-by", "capi-rollout-connect"
"""The label of the objects that `connect` created. It changes and deletes no others."""

Place = tuple[str, str, str]
"""The kind, namespace and name of an object."""


@dataclass(frozen=True, slots=True)
class Write:
    verb: Literal["create", "update", "delete"]
    body: Object = field(repr=False)

    def __str__(self) -> str:
        return f"{self.verb} {named(place(self.body))}"


def place(item: Object) -> Place:
    return item["kind"], item["metadata"].get("namespace", ""), item["metadata"]["name"]


def named(where: Place) -> str:
    kind, namespace, name = where
    return f"{kind} {namespace}/{name}" if namespace else f"{kind} {name}"


def is_ours(item: Object) -> bool:
    return label(item, MANAGED_BY) == CONNECT


def labelled(item: Object, labels: Mapping[str, str]) -> Object:
    head = item["metadata"]
    return item | {"metadata": head | {"labels": {**(head.get("labels") or {}), **labels}}}


def objects_of(accounts: Iterable[Account]) -> list[Object]:
    """Return the objects of the accounts. Their Secrets are empty: Kubernetes fills in the tokens."""
    return [labelled(each, {WORKLOAD: "true"}) for account in accounts for each in _of_account(account)]


def _of_account(account: Account) -> Iterator[Object]:
    name = account.name
    yield manifest("v1", "ServiceAccount", metadata(name, HOME), automountServiceAccountToken=False)
    token = metadata(name, HOME, annotations={"kubernetes.io/service-account.name": name})
    yield manifest("v1", "Secret", token, type="kubernetes.io/service-account-token")
    for namespace in sorted({grant.namespace for grant in account.grants}):
        kind = _role_kind(namespace)
        rules = [_rule(grant) for grant in account.grants if grant.namespace == namespace]
        yield manifest(f"{RBAC}/v1", kind, metadata(name, namespace), rules=rules)
        yield manifest(
            f"{RBAC}/v1",
            f"{kind}Binding",
            metadata(name, namespace),
            roleRef={"apiGroup": RBAC, "kind": kind, "name": name},
            subjects=[{"kind": "ServiceAccount", "name": name, "namespace": HOME}],
        )


def _role_kind(namespace: str) -> str:
    return "Role" if namespace else "ClusterRole"


def _rule(grant: Grant) -> Object:
    rule = {"apiGroups": [grant.group], "resources": list(grant.resources), "verbs": list(grant.verbs)}
    return rule | ({"resourceNames": list(grant.names)} if grant.names else {})


def foreign(wanted: Iterable[Object], live: Mapping[Place, Object]) -> list[Place]:
    """Return the wanted objects that exist, but that `connect` did not create."""
    return [where for where in map(place, wanted) if where in live and not is_ours(live[where])]


def additions(wanted: Iterable[Object], live: Mapping[Place, Object]) -> Iterator[Write]:
    """Yield the writes that make the wanted objects exist as they are. None of them may be foreign."""
    for each in (labelled(each, {MANAGED_BY: CONNECT}) for each in wanted):
        content = {key: value for key, value in each.items() if key != "metadata"}
        if (found := live.get(place(each))) is None:
            yield Write("create", each)
        elif found.get("roleRef") != each.get("roleRef") or "aggregationRule" in found:  # no update corrects these
            yield from (Write("delete", found), Write("create", each))
        elif (changed := labelled(found | content, each["metadata"]["labels"])) != found:
            yield Write("update", changed)


def removals(wanted: Iterable[Object], live: Mapping[Place, Object]) -> list[Write]:
    """Return the deletions of what `connect` created and is no longer wanted, bindings first."""
    kept, order = set(map(place, wanted)), list(KINDS)
    left = [where for where, item in live.items() if where not in kept and is_ours(item)]
    return [Write("delete", live[where]) for where in sorted(left, key=lambda each: -order.index(each[0]))]


def admin_warnings(accounts: Iterable[Account], live: Mapping[Place, Object]) -> Iterator[str]:
    """Yield a warning for each rule that amounts to admin and that its account does not hold yet."""
    for account in accounts:
        for grant in account.grants:
            kind = _role_kind(grant.namespace)
            role, binding = (live.get((each, grant.namespace, account.name), {}) for each in (kind, f"{kind}Binding"))
            if (why := why_admin(grant)) and not (binding and _rule(grant) in items(role, "rules")):
                yield f"{account.name} may {described(grant)}. That amounts to admin: {why}"
