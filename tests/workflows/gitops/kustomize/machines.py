"""Random kustomize trees for testing verify's rules: a base with a cluster's machines, patched by an overlay."""

import copy
import random
from typing import Any

import yaml

from tests.support.verify.layout import FOLDER
from tests.workflows.gitops.kustomize.random_trees import Files

PARTS = ("cluster", "config", "workers", "storage", "control-plane", "argocd-cm")
STRATEGY = {"v1beta2": ("rollout", "strategy"), "v1beta1": ("strategy",)}


def documents() -> list[dict[str, Any]]:
    """Return the Kubernetes objects in the `layouts/*.part` fixture files listed in `PARTS`, without the test
    annotations.
    """
    lines = [line for part in PARTS for line in ["---", *(FOLDER / f"{part}.part").read_text().splitlines()]]
    text = "\n".join(line.split("  #~ ")[0].split("  #^ ")[0] for line in lines)
    return [each for each in yaml.safe_load_all(text) if each]


def tree(seed: int) -> Files:
    r = random.Random(seed)
    objects = documents()
    for _ in range(r.randint(0, 3)):
        edit(r, r.choice(objects))
    patches: list[dict[str, Any]] = []
    for _ in range(r.randint(0, 3)):
        patches.append(patch(r, r.choice(objects)))
    overlay: dict[str, Any] = {"resources": ["../base"], "patches": patches}
    if r.random() < 0.2:
        overlay["namespace"] = r.choice(("default", "capi"))
    if r.random() < 0.15:
        overlay["namePrefix"] = "x-"
    if r.random() < 0.15:
        overlay["commonAnnotations"] = {"argocd.argoproj.io/sync-wave": r.choice(("-1", "0", "5"))}
    if r.random() < 0.15:
        overlay["labels"] = [{"pairs": {"cluster.x-k8s.io/cluster-name": r.choice(("homelab", "other"))}}]
    return {
        "base/all.yaml": yaml.safe_dump_all(objects),
        "base/kustomization.yaml": yaml.safe_dump({"resources": ["all.yaml"]}),
        "overlay/kustomization.yaml": yaml.safe_dump(overlay),
    }


def edit(r: random.Random, item: dict[str, Any]) -> None:
    """Apply one random change to the object in place."""
    change = change_of(r, item)
    _merge(item, copy.deepcopy(change))


def change_of(r: random.Random, item: dict[str, Any]) -> dict[str, Any]:
    metadata = r.choice(
        (
            {"annotations": {"argocd.argoproj.io/sync-wave": r.choice(("-3", "-2", "-1", "0", "1", "x", None, -1))}},
            {"labels": {"cluster.x-k8s.io/cluster-name": r.choice(("homelab", "other", None))}},
        )
    )
    if r.random() < 0.35:
        return {"metadata": metadata}
    kind, version = item["kind"], item["apiVersion"].rpartition("/")[2]
    if kind == "MachineDeployment":
        return {"spec": _workers(r, version)}
    if kind == "TalosControlPlane":
        return {"spec": _control_plane(r)}
    if kind == "TalosConfigTemplate":
        spec = r.choice(
            (
                {"talosVersion": r.choice(("v1.13", "v1.14", "v1.9", "1.13", None))},
                {
                    "strategicPatches": r.choice(
                        (["machine: {}"], ["machin: {a: b}"], [""], ["- op: remove\n  path: /machine\n"])
                    )
                },
            )
        )
        return {"spec": {"template": {"spec": spec}}}
    if kind == "MachineHealthCheck":
        return {"spec": {"checks": {"nodeStartupTimeoutSeconds": r.choice((0, 600, 1800, None))}}}
    if kind == "Cluster":
        return {"spec": {"controlPlaneRef": {"name": r.choice(("homelab-cp", "other"))}}}
    return {"metadata": metadata}


def _workers(r: random.Random, version: str) -> dict[str, Any]:
    rolling = {r.choice(("maxSurge", "maxUnavailable")): r.choice((0, 1, 2, "0%", "25%", "50%", None, "x", [1]))}
    strategy: Any = r.choice(({"rollingUpdate": rolling}, {"rollingUpdate": rolling}, {"type": "OnDelete"}, None))
    for key in reversed(STRATEGY[version]):
        strategy = {key: strategy}
    template = {"template": {"spec": {"bootstrap": {"configRef": {"name": r.choice(("homelab-v1", "homelab-v2"))}}}}}
    version_ = {"template": {"spec": {"version": r.choice(("v1.36.1", "v1.30.0", "v1.37.0"))}}}
    choice: dict[str, Any] = r.choice(
        (strategy, strategy, {"replicas": r.choice((1, 2, 4, 8, "3", None))}, template, version_)
    )
    return choice


def _control_plane(r: random.Random) -> dict[str, Any]:
    choice: dict[str, Any] = r.choice(
        (
            {"replicas": r.choice((1, 2, 3, 5, None, "three"))},
            {"rolloutStrategy": {"rollingUpdate": {"maxSurge": r.choice((0, 1, "0", "25%", None))}}},
            {"rolloutStrategy": r.choice(({"type": "OnDelete"}, None))},
            {"infrastructureTemplate": {"name": r.choice(("homelab", "other"))}},
            {"controlPlaneConfig": {"controlplane": {"talosVersion": r.choice(("v1.13", "v1.8"))}}},
        )
    )
    return choice


def patch(r: random.Random, item: dict[str, Any]) -> dict[str, Any]:
    change = change_of(r, item)
    metadata = {key: item["metadata"][key] for key in ("name", "namespace") if key in item["metadata"]}
    body = {"apiVersion": item["apiVersion"], "kind": item["kind"], "metadata": metadata}
    if r.random() < 0.3 and "spec" in change:
        (key, value), *_ = change["spec"].items()
        operation = {"op": r.choice(("add", "replace")), "path": f"/spec/{key}", "value": value}
        return {"target": {"kind": item["kind"]}, "patch": yaml.safe_dump([operation])}
    _merge(body, copy.deepcopy(change))
    target = {"target": {"kind": item["kind"]}} if r.random() < 0.4 else {}
    return {**target, "patch": yaml.safe_dump(body)}


def _merge(below: dict[str, Any], above: dict[str, Any]) -> None:
    for key, value in above.items():
        if isinstance(value, dict) and isinstance(below.get(key), dict):
            _merge(below[key], value)
        elif value is None and key in below:
            del below[key]
        else:
            below[key] = value
