"""Ask about many rights of one account with few requests.

A *rules review*, as in `kubectl auth can-i --list`, returns everything that the caller may do in a namespace. A right
that its rules name needs no further request. Any other right gets an access review, so only that can deny one.
"""

from collections.abc import Iterable, Iterator, Set
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from itertools import product
from typing import NamedTuple

from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection
from guards.kube.api.permissions import Reviewer
from guards.kube.errors import Forbidden, Invalid, KubeError, NotFound
from guards.kube.fields import get_str_list

_NO_NAMESPACE = "(none)"
"""A rules review needs a namespace. None can have this name, so only the rules for the whole cluster apply in it."""


class _Right(NamedTuple):
    verb: str
    group: str
    resource: str
    namespace: str
    name: str | None  # None for every object


@dataclass(frozen=True, slots=True)
class _RulesFirst:
    granted: Set[_Right]
    access_reviewer: Reviewer

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        is_granted = any(_Right(verb, group, resource, namespace, each) in self.granted for each in (name, None))
        return is_granted or self.access_reviewer.allowed(verb, group, resource, namespace, name)


def caller_reviewer(client: Client, namespaces: Iterable[str]) -> Reviewer:
    """Return a reviewer of the caller's rights, which has read its rules in these namespaces. Raises KubeError."""
    return _RulesFirst(set(_list_rights(client, namespaces)), client)


def account_reviewer(client: Client, namespace: str, account: str, namespaces: Iterable[str]) -> Reviewer:
    """Return the same for a ServiceAccount. Its rules are known only if the caller may impersonate it."""
    granted: set[_Right] = set()
    user = f"system:serviceaccount:{namespace}:{account}"
    with suppress(KubeError):  # if the cause lasts, the access reviews report it
        if client.allowed("impersonate", "", "serviceaccounts", namespace, account):
            with closing(_impersonating(client, user)) as impersonator:
                if impersonator.user_name() == user:  # a proxy can drop the header, and answer for the caller
                    granted = set(_list_rights(impersonator, namespaces))
    return _RulesFirst(granted, client.reviewer_for(f"{namespace}:{account}"))


def _impersonating(client: Client, user: str) -> Client:
    endpoint = client.connection.endpoint
    impersonating = replace(endpoint, headers=(*endpoint.headers, ("Impersonate-User", user)))
    return Client(Connection(context=user, namespace="", load=lambda: impersonating))


def _list_rights(client: Client, namespaces: Iterable[str]) -> Iterator[_Right]:
    """Yield the rights that the caller's rules name. A wildcard is taken literally, and so answers no question."""
    with suppress(Forbidden, Invalid, NotFound):  # a server need not offer rules reviews
        for namespace in dict.fromkeys(namespaces):
            for rule in client.list_own_rules(namespace or _NO_NAMESPACE):
                targets = product(*(get_str_list(rule, key) for key in ("verbs", "apiGroups", "resources")))
                for (verb, group, resource), name in product(targets, get_str_list(rule, "resourceNames") or [None]):
                    yield _Right(verb, group, resource, namespace, name)
