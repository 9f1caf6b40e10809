"""Parts of config files for the tests of `connect`."""

from typing import Any

from workflows.site import Site

INFRASTRUCTURE = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
SCALE = {"apiGroups": ["apps"], "resources": ["deployments/scale"], "verbs": ["get", "patch"], "namespace": "shop"}
EXEC = {"apiGroups": [""], "resources": ["pods/exec"], "verbs": ["create"], "namespace": "shop"}


def cluster(name: str = "homelab", **keys: Any) -> dict[str, Any]:
    return {"name": name, "namespace": "default", "infrastructure": INFRASTRUCTURE} | keys


def config(**keys: Any) -> dict[str, Any]:
    return {"image": {"tag": "test"}, "enforce": True, "clusters": [cluster()]} | keys


def with_only(**keys: Any) -> dict[str, Any]:
    """Return the keys with no precondition that reads the workload cluster, other than those that they turn on."""
    given = keys.get("preconditions", {})
    off = {"disruptionBudgets": False, "allVolumes": False, "nodeTest": False}
    off |= {"localVolumes": bool(given.get("allVolumes")), "workloads": bool(given.get("nodeTest"))}
    return keys | {"preconditions": off | given}


def site(**keys: Any) -> Site:
    return Site.model_validate(config(**keys))


def check(kind: str, name: str = "", **objects: Any) -> dict[str, Any]:
    usual = {"apiVersion": "v1", "kind": kind, "expression": "has(object.metadata.name)"}
    return {"name": kind.lower(), "objects": usual | ({"name": name} if name else {}) | objects}


def hook(*rules: dict[str, Any], name: str = "drain") -> dict[str, Any]:
    return {"name": name, "container": {"image": "example.org/tool:1"}, "workloadRules": list(rules)}


def hooks(*rules: dict[str, Any]) -> dict[str, Any]:
    return {"beforeMachine": [hook(*rules)]}
