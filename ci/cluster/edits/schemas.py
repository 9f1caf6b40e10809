"""Read the CRD schemas from the test cluster, and reduce them to the constraints that `verify` checks."""

import json
from collections import Counter
from typing import Any

from ci.cluster import kube
from ci.cluster.edits.values import Schema
from ci.cluster.settings import ROOT
from ci.talos_schemas import CONSTRAINTS

TARGET = ROOT / "workflows" / "gitops" / "edits" / "schemas.json"
KINDS = {
    "KubeadmControlPlane": "controlplane",
    "KubeadmControlPlaneTemplate": "controlplane",
    "TalosControlPlane": "controlplane",
    "KubeadmConfigTemplate": "bootstrap",
    "TalosConfigTemplate": "bootstrap",
    "MachineDeployment": "",
}


def of(kind: str, group: str) -> dict[str, Schema]:
    """Return the schema of a kind's spec in each API version."""
    name = ".".join(filter(None, (f"{kind.lower()}s", group, "cluster.x-k8s.io")))
    versions = kube.get(f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{name}")["spec"]["versions"]
    return {each["name"]: each["schema"]["openAPIV3Schema"]["properties"]["spec"] for each in versions}


def write() -> None:
    """Write each distinct schema on one line. A schema refers to those of its fields by their names."""
    names: dict[str, str] = {}
    taken: Counter[str] = Counter()

    def named(schema: Schema, name: str) -> str:
        found: dict[str, Any] = {key: schema[key] for key in CONSTRAINTS if key in schema}
        if "properties" in schema:
            found["properties"] = {key: named(each, key) for key, each in schema["properties"].items()}
        found |= {key: named(schema[key], name) for key in ("items", "additionalProperties") if key in schema}
        if (text := json.dumps(found)) not in names:
            stem = name if found.get("type") in ("object", "array") else found.get("type", "any")
            taken[stem] += 1
            names[text] = f"{stem}{taken[stem]}"
        return names[text]

    specs = {f"{kind}/{version}": each for kind, group in KINDS.items() for version, each in of(kind, group).items()}
    roots = {key: named(each, "spec") for key, each in specs.items() if not key.endswith("v1alpha2")}
    lines = ",\n".join(f'"{name}": {text}' for text, name in names.items())
    TARGET.write_text(f'{{"kinds": {json.dumps(roots, indent=1)},\n"schemas": {{\n{lines}\n}}}}\n')
