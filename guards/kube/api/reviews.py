"""Check permissions with the API server's access reviews (authorization.k8s.io/v1)."""

from dataclasses import dataclass

from guards.kube.api import answers
from guards.kube.api.calls import RequestSender
from guards.kube.errors import Unreachable
from guards.kube.ports import Object

REVIEW_API_VERSION = "authorization.k8s.io/v1"


@dataclass(frozen=True, slots=True)
class AccessReviewer:
    """A client that asks the API server whether the caller, or a ServiceAccount (`namespace:name`), has a permission.

    Asking about a ServiceAccount requires a human operator's credentials.
    """

    sender: RequestSender
    service_account: str = ""

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        """Return whether RBAC allows the request. `resource` may name a subresource, as in `rolloutpermits/status`."""
        action = f"may {self.service_account or 'I'} {verb} {resource}.{group} in {namespace}"
        resource, _, subresource = resource.partition("/")
        attributes = {"verb": verb, "group": group, "resource": resource, "namespace": namespace}
        if name:
            attributes["name"] = name
        if subresource:
            attributes["subresource"] = subresource

        kind = "SubjectAccessReview" if self.service_account else "SelfSubjectAccessReview"
        body = {
            "apiVersion": REVIEW_API_VERSION,
            "kind": kind,
            "spec": self._subject() | {"resourceAttributes": attributes},
        }
        # A review is a POST, but it stores nothing, so it can be retried like a read.
        response = self.sender.read(f"/apis/{REVIEW_API_VERSION}/{kind.lower()}s", action, body=body)

        status = answers.parse_document(response, action, REVIEW_API_VERSION, kind).get("status") or {}
        is_allowed = status.get("allowed")
        if not isinstance(is_allowed, bool):
            raise Unreachable(f"{action}: the review has no verdict")
        return is_allowed

    def _subject(self) -> Object:
        """Return the review's `user` and `groups` for the ServiceAccount. Empty if the caller asks about itself."""
        if not self.service_account:
            return {}
        namespace = self.service_account.partition(":")[0]
        groups = ["system:serviceaccounts", "system:authenticated", f"system:serviceaccounts:{namespace}"]
        return {"user": f"system:serviceaccount:{self.service_account}", "groups": groups}
