"""Access reviews: the requests sent for the caller or a ServiceAccount, and how responses are read."""

import json
from typing import Any

import pytest

from guards.kube.api.calls import RequestSender
from guards.kube.api.client import AccessReviewer
from guards.kube.errors import Unreachable
from tests.support.api.faulty import Faulty, failure, reply

V1 = "authorization.k8s.io/v1"
MACHINES = {"verb": "list", "group": "cluster.x-k8s.io", "resource": "machines", "namespace": "default"}
ACCOUNT = {
    "user": "system:serviceaccount:argo:capi-rollout",
    "groups": ["system:serviceaccounts", "system:authenticated", "system:serviceaccounts:argo"],
}


@pytest.mark.parametrize(
    ("account", "kind", "who"),
    [("", "SelfSubjectAccessReview", {}), ("argo:capi-rollout", "SubjectAccessReview", ACCOUNT)],
)
@pytest.mark.parametrize("name", ["", "a"])
def test_access_review_request_names_the_resource_and_the_service_account_with_its_groups(
    calls: RequestSender, server: Faulty, account: str, kind: str, who: dict[str, Any], name: str
) -> None:
    """A permission may be granted only to a group, so a review without the groups would be denied."""
    server.script = [reply(201, {"apiVersion": V1, "kind": kind, "status": {"allowed": True}})]
    asked = MACHINES | ({"name": name} if name else {})
    assert AccessReviewer(calls, account).allowed(*MACHINES.values(), *([name] if name else []))
    (request,) = server.seen
    assert (request.method, request.path) == ("POST", f"/apis/{V1}/{kind.lower()}s")
    assert json.loads(request.body) == {"apiVersion": V1, "kind": kind, "spec": who | {"resourceAttributes": asked}}


def test_access_review_is_retried_after_a_server_error_and_returns_false_if_access_is_denied(
    calls: RequestSender, server: Faulty
) -> None:
    no = {"apiVersion": V1, "kind": "SelfSubjectAccessReview", "status": {"allowed": False}}
    server.script = [failure(500, "later"), reply(201, no)]
    assert AccessReviewer(calls).allowed(*MACHINES.values()) is False
    assert len(server.seen) == 2


@pytest.mark.parametrize(("account", "who"), [("", "I"), ("argo:capi-rollout", "argo:capi-rollout")])
@pytest.mark.parametrize("status", [None, {}, {"allowed": "yes"}, {"allowed": None}])
def test_error_names_the_permission_when_access_review_lacks_a_boolean_allowed_field(
    calls: RequestSender, server: Faulty, account: str, who: str, status: Any
) -> None:
    kind = "SubjectAccessReview" if account else "SelfSubjectAccessReview"
    server.script = [reply(201, {"apiVersion": V1, "kind": kind, "status": status})]
    with pytest.raises(Unreachable) as caught:
        AccessReviewer(calls, account).allowed(*MACHINES.values())
    assert str(caught.value) == f"may {who} list machines.cluster.x-k8s.io in default: the review has no verdict"
