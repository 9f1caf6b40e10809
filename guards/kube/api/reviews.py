"""Check permissions with the API server's access reviews (authorization.k8s.io/v1)."""

from dataclasses import dataclass

from guards.kube.api import answers
from guards.kube.api.calls import Calls
from guards.kube.errors import Unreachable
from guards.kube.ports import Object

GROUP = "authorization.k8s.io/v1"


@dataclass(frozen=True, slots=True)
class Reviews:
    """A client that asks the API server whether the caller, or a ServiceAccount (`namespace:name`), has a permission.

    Asking about a ServiceAccount requires a human operator's credentials.
    """

    calls: Calls
    account: str = ""

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        what = f"may {self.account or 'I'} {verb} {resource}.{group} in {namespace}"
        resource, _, subresource = resource.partition("/")
        attributes = {"verb": verb, "group": group, "resource": resource, "namespace": namespace}
        attributes |= {"name": name} if name else {}
        attributes |= {"subresource": subresource} if subresource else {}
        kind = "SubjectAccessReview" if self.account else "SelfSubjectAccessReview"
        body = {"apiVersion": GROUP, "kind": kind, "spec": self._who() | {"resourceAttributes": attributes}}
        # A POST, but one that stores nothing: as repeatable as any read.
        answer = self.calls.read(f"/apis/{GROUP}/{kind.lower()}s", what, body=body)
        verdict = (answers.document(answer, what, GROUP, kind).get("status") or {}).get("allowed")
        if not isinstance(verdict, bool):
            raise Unreachable(f"{what}: the review has no verdict")
        return verdict

    def _who(self) -> Object:
        if not self.account:
            return {}
        everybody = ["system:serviceaccounts", "system:authenticated"]
        groups = [*everybody, f"system:serviceaccounts:{self.account.split(':')[0]}"]
        return {"user": f"system:serviceaccount:{self.account}", "groups": groups}
