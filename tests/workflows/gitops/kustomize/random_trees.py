"""Randomly generated kustomizations, both valid and with typical mistakes."""

import random
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import yaml

Files = dict[str, str]
"""File contents by path."""

MD = "cluster.x-k8s.io"
KINDS = [
    ("cluster.x-k8s.io/v1beta2", "MachineDeployment"),
    ("cluster.x-k8s.io/v1beta1", "MachineDeployment"),
    ("controlplane.cluster.x-k8s.io/v1alpha3", "TalosControlPlane"),
    ("bootstrap.cluster.x-k8s.io/v1alpha3", "TalosConfigTemplate"),
    ("cluster.x-k8s.io/v1beta2", "Cluster"),
    ("metal.sidero.dev/v1alpha2", "ServerClass"),
    ("v1", "ConfigMap"),
    ("v1", "Namespace"),
    ("rbac.authorization.k8s.io/v1", "ClusterRole"),
    ("apps/v1", "Deployment"),
    ("apiextensions.k8s.io/v1", "CustomResourceDefinition"),
]


class Maker:
    """A generator of one random kustomize tree. All choices come from `r`."""

    def __init__(self, r: random.Random) -> None:
        self.r = r
        self.files: dict[str, Any] = {}
        self.there: list[dict[str, Any]] = []

    def one(self, *choices: Any) -> Any:
        return self.r.choice(choices)

    def chance(self, of: float) -> bool:
        return self.r.random() < of

    def object(self) -> dict[str, Any]:
        version, kind = self.r.choice(KINDS)
        metadata: dict[str, Any] = {"name": self.one("a", "b", "c-d", "e.f", *(f"n{i}" for i in range(30)))}
        if self.chance(0.5):
            metadata["namespace"] = self.one("default", "capi", "other")
        if self.chance(0.4):
            metadata["labels"] = {"tier": self.one("one", "two"), "x": "y"}
        if self.chance(0.2):
            metadata["annotations"] = {"note": self.one("1", "true", "text")}
        found = {"apiVersion": version, "kind": kind, "metadata": metadata}
        if kind == "ConfigMap":
            found["data"] = {"key": self.one("v", "w"), "other": "1"}
        elif kind == "Deployment":
            found["spec"] = {
                "replicas": 2,
                "selector": {"matchLabels": {"x": "y"}},
                "template": {"metadata": {}, "spec": {}},
            }
        elif kind not in ("Namespace", "ClusterRole", "CustomResourceDefinition"):
            found["spec"] = {
                "replicas": self.one(1, 3, "2"),
                "list": [1, {"a": self.one("b", "c")}, "x"],
                "deep": {"er": {"value": self.one(True, "yes", 1.5, "")}},
                "nothing": None,
            }
        self.there.append(found)
        return found

    def patch(self, of: dict[str, Any] | None = None) -> dict[str, Any]:
        """Return a merge patch for an object, occasionally for one that does not exist."""
        item = of or self.r.choice(self.there)
        metadata: dict[str, Any] = {"name": self.one(*[item["metadata"]["name"]] * 30, "nobody")}
        if "namespace" in item["metadata"] and self.chance(0.97):
            metadata["namespace"] = item["metadata"]["namespace"]
        if self.chance(0.2):
            metadata["labels"] = self.one({"new": "one"}, {"tier": None})
        found = {"apiVersion": item["apiVersion"], "kind": item["kind"], "metadata": metadata}
        if self.chance(0.02):
            found["apiVersion"] = "cluster.x-k8s.io/v1beta3"
        if self.chance(0.02):
            del found[self.one("kind", "metadata", "apiVersion")]
        change = self.one(
            {"replicas": 4},
            {"replicas": None},
            {"list": [2]},
            {"list": []},
            {"list": None},
            {"deep": {"er": {"value": None, "more": {"new": 1}}}},
            {"deep": {"$patch": "replace", "only": 1}},
            {"deep": {"$patch": "delete"}},
            {"deep": {"er": {"$patch": "merge", "b": 2}}},
            {"fresh": {"a": {"b": None, "c": 1}}},
            {"fresh": {}},
            {"nothing": {"now": "something"}},
            {"deep": self.one("scalar", [1])} if self.chance(0.2) else {"fresh": {"$patch": "delete"}},
            {"replicas": {"map": 1}} if self.chance(0.2) else {"replicas": "5"},
            {"deep": {"$patch": "wrong"}} if self.chance(0.2) else {"other": [{"a": 1}]},
        )
        if item["kind"] == "ConfigMap":
            found["data"] = self.one({"key": "new"}, {"key": None}, {"more": "x"})
        elif "spec" in item and item["kind"] != "Deployment":
            found["spec"] = change
        if self.chance(0.05):
            found["$patch"] = "delete"
        return found

    def operation(self) -> dict[str, Any]:
        path = self.one(
            "/spec/replicas", "/spec/list/0", "/spec/list/-", "/spec/deep/er", "/spec/fresh", "/metadata/labels/tier"
        )
        odd = self.one(
            "/spec/gone/deeper",
            "/spec/list/9",
            "/spec/list/-1",
            "/spec/list/x",
            "/metadata/labels/a~1b",
            "/spec/nothing",
        )
        path = odd if self.chance(0.1) else path
        verb = self.one(*("add", "replace") * 5, "remove", "test", "copy", "move")
        found: dict[str, Any] = {"op": verb, "path": path}
        if verb in ("add", "replace", "test"):
            found["value"] = self.one(1, 3, "x", {"a": 1}, [1, 2], None, True)
        if verb in ("copy", "move"):
            found["from"] = self.one("/spec/replicas", "/spec/list/0", "/spec/deep", "/spec/gone")
        if self.chance(0.02):
            found["op"] = "insert"
        return found

    def target(self) -> dict[str, str]:
        item = self.r.choice(self.there)
        full = {
            "kind": item["kind"],
            "name": item["metadata"]["name"],
            "group": item["apiVersion"].rpartition("/")[0],
            "version": item["apiVersion"].rpartition("/")[2],
            "namespace": item["metadata"].get("namespace", "default"),
        }
        kept = {key: value for key, value in full.items() if value and self.chance(0.4)}
        if self.chance(0.15):
            kept["name"] = self.one("a|b", ".*", "c.d", "(")
        if self.chance(0.2):
            kept["labelSelector"] = self.one(
                "tier=one", "tier!=one", "x", "!x", "tier in (one, two)", "tier notin (one)", "a b c"
            )
        if self.chance(0.1):
            kept["annotationSelector"] = self.one("note", "note=1")
        return kept or {"kind": item["kind"]}

    def patch_entry(self, folder: str) -> dict[str, Any]:
        entry: dict[str, Any] = {}
        operations = self.chance(0.5)
        if operations or self.chance(0.5):
            entry["target"] = self.target()
        content: Any = [self.operation() for _ in range(self.r.randint(1, 2))] if operations else self.patch()
        if self.chance(0.02) and operations:
            entry.pop("target", None)
        if self.chance(0.1) and not operations:
            entry["options"] = {"allowNameChange": True}
        if self.chance(0.5):
            name = f"patch-{len(self.files)}.yaml"
            self.files[f"{folder}/{name}"] = [content]
            entry["path"] = name if self.chance(0.98) else "gone.yaml"
        else:
            entry["patch"] = yaml.safe_dump(content)
        if self.chance(0.02):
            entry["path"] = "x"
        return entry

    def transformers(self, folder: str, content: dict[str, Any]) -> None:
        add: dict[str, Callable[[], Any]] = {
            "namespace": lambda: self.one("capi", "new"),
            "namePrefix": lambda: "pre-",
            "nameSuffix": lambda: "-post",
            "commonLabels": lambda: self.one({"app": "x"}, {"app": 1} if self.chance(0.1) else {"tier": "common"}),
            "commonAnnotations": lambda: {"by": "x"},
            "labels": lambda: [
                {"pairs": {"l": "m"}, **self.one({}, {"includeSelectors": False}, {"includeTemplates": True})}
            ],
            "patches": lambda: [self.patch_entry(folder) for _ in range(self.r.randint(1, 3))],
            "patchesStrategicMerge": lambda: [yaml.safe_dump(self.patch())],
            "patchesJson6902": lambda: [self.json6902(folder)],
            "replicas": lambda: [{"name": self.r.choice(self.there)["metadata"]["name"], "count": 2}],
            "images": lambda: [{"name": "x", "newTag": "1"}],
        }
        for key, make in add.items():
            if self.chance(0.55 if key == "patches" else 0.03 if key == "replicas" else 0.12):
                content[key] = make()

    def json6902(self, folder: str) -> dict[str, Any]:
        name = f"json-{len(self.files)}.yaml"
        self.files[f"{folder}/{name}"] = [[self.operation()]]
        return {"target": self.target(), "path": name}

    def generators(self, folder: str, content: dict[str, Any]) -> None:
        if self.chance(0.2):
            self.files[f"{folder}/settings.txt"] = "a=b\n"
            entry: dict[str, Any] = {"name": self.one("made", "a"), "literals": ["k=v"]}
            if self.chance(0.3):
                entry["files"] = [self.one("settings.txt", "named=settings.txt", "gone.txt")]
            if self.chance(0.2):
                entry["envs"] = ["settings.txt"]
            if self.chance(0.3):
                entry["behavior"] = self.one("create", "merge", "replace")
            if self.chance(0.5):
                entry["options"] = {"disableNameSuffixHash": True}
            content["configMapGenerator"] = [entry]

    def faults(self, folder: str, content: dict[str, Any]) -> None:
        """Add one typical mistake to the kustomization."""
        faults: list[Callable[[], Any]] = [
            lambda: content.__setitem__("patch", [{"patch": "x"}]),
            lambda: content.__setitem__("resource", ["a.yaml"]),
            lambda: content.__setitem__("namespace", 5),
            lambda: content.__setitem__("apiVersion", "kustomize.config.k8s.io/v1"),
            lambda: content.__setitem__("kind", "Kustomisation"),
            lambda: content["resources"].append("gone.yaml"),
            lambda: content["resources"].extend(content["resources"][:1]),
            lambda: content["resources"].append("."),
            lambda: content["resources"].append(".."),
            lambda: content["resources"].append("../outside.yaml"),
            lambda: content.__setitem__("resources", "a.yaml"),
            lambda: content.__setitem__("components", ["../base"]),
            lambda: content.__setitem__("commonLabels", ["x"]),
            lambda: content.__setitem__("patches", [{"target": {"kind": "X", "nam": "y"}, "patch": "[]"}]),
            lambda: content.__setitem__("configurations", ["gone.yaml"]),
            lambda: content.__setitem__("crds", ["gone.yaml"]),
            lambda: content.__setitem__("patches", [{"path": "empty.yaml", "target": {"kind": "X"}}]),
            lambda: content.__setitem__("patches", [{"patch": "[{op: add, path: /a, value: b}]", "target": {}}]),
            lambda: content.__setitem__("patches", [{"patch": '[{"op": "test", "path": "/a"}]', "target": {}}]),
            lambda: content.__setitem__("configMapGenerator", [{"name": "twice", "literals": ["a=b", "a=c"]}]),
            lambda: content["resources"].append(self.r.choice(("", None, "directive.yaml"))),
            lambda: content.__setitem__("namespace", ""),
            content.clear,
        ]
        self.files["outside.yaml"] = [self.object()]
        self.files[f"{folder}/empty.yaml"] = "# nothing\n"
        self.files[f"{folder}/directive.yaml"] = (
            "%YAML 1.1\n---\napiVersion: v1\nkind: X\nmetadata: {name: directive}\n"
        )
        self.r.choice(faults)()

    def bad_resource(self) -> Any:
        item = self.object()
        self.there.pop()  # keep it from being patched
        fault = self.one("kind", "name", "metadata", "apiVersion", "null", "scalar", "list", "empty", "generateName")
        if fault in ("kind", "metadata", "apiVersion"):
            del item[fault]
        elif fault == "name":
            del item["metadata"]["name"]
        elif fault == "generateName":
            item["metadata"] = {"generateName": "x-"}
        elif fault == "null":
            item["spec"] = {"list": [1, None]}
        else:
            return {"scalar": "text", "list": [1, 2], "empty": None}[fault]
        return item

    def kustomization(self, folder: str, resources: list[str], kind: str = "") -> None:
        content: dict[str, Any] = {"resources": resources}
        if kind:
            content |= {"apiVersion": "kustomize.config.k8s.io/v1alpha1", "kind": kind}
        self.transformers(folder, content)
        self.generators(folder, content)
        if self.chance(0.03):
            content = {key.title() if key == "resources" else key: value for key, value in content.items()}
        elif self.chance(0.07):
            self.faults(folder, content)
        self.files[f"{folder}/kustomization.yaml"] = [content]

    def folder(self, folder: str) -> list[str]:
        """Add files with random objects to the folder and return their names."""
        names = []
        for number in range(self.r.randint(1, 3)):
            documents: list[Any] = [self.object() for _ in range(self.r.randint(1, 2))]
            if self.chance(0.03):
                documents.append(self.bad_resource())
            if self.chance(0.05):
                documents = [{"apiVersion": "v1", "kind": "List", "items": documents}]
            self.files[f"{folder}/{number}.yaml"] = documents
            names.append(f"{number}.yaml")
        return names

    def tree(self) -> Files:
        """Return a tree with a base, sometimes a component, and the `overlay` to build."""
        self.kustomization("base", self.folder("base"))
        resources = ["../base"]
        if self.chance(0.3):
            resources += self.folder("overlay")
        if self.chance(0.1):
            self.kustomization("other", [*self.folder("other"), *(["../base"] if self.chance(0.3) else [])])
            resources.append("../other")
        self.kustomization("overlay", resources)
        if self.chance(0.25):
            self.kustomization("component", self.folder("component") if self.chance(0.3) else [], "Component")
            self.files["overlay/kustomization.yaml"][0].setdefault("components", ["../component"])
        return {path: _text(content) for path, content in self.files.items()}


def _text(content: Any) -> str:
    return content if isinstance(content, str) else yaml.safe_dump_all(content, sort_keys=False)


def tree(seed: int) -> Files:
    return Maker(random.Random(seed)).tree()


def write(files: Files, folder: Path) -> Path:
    for path, text in files.items():
        (folder / path).parent.mkdir(parents=True, exist_ok=True)
        (folder / path).write_text(text)
    return folder


if __name__ == "__main__":
    write(tree(int(sys.argv[1])), Path(sys.argv[2]))
