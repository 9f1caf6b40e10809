"""CustomResourceDefinitions that stand in for those of operators which the test cluster does not run."""

from guards.kube.access import pluralize_kind
from tests.system.cluster.support.api import Object


def schemaless(group: str, scope: str, versions: tuple[str, ...], kind: str) -> Object:
    anything = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    each = {"served": True, "subresources": {"status": {}}, "schema": anything}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{pluralize_kind(kind)}.{group}"},
        "spec": {
            "group": group,
            "scope": scope,
            "names": {"kind": kind, "plural": pluralize_kind(kind)},
            "versions": [each | {"name": name, "storage": name == versions[0]} for name in versions],
        },
    }
