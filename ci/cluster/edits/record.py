"""`scripts/cluster record edits`: apply every edit on the test cluster, and write the verdicts and the schemas."""

import json
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from time import gmtime, monotonic, strftime

from ci.cluster import kube, lab
from ci.cluster.edits import client, schemas
from ci.cluster.edits.client import Object
from ci.cluster.edits.generate import Edit, edits
from ci.cluster.edits.labs import LABS, NAMESPACE, OTHER, Lab, gate, schema_of
from ci.cluster.edits.subjects import CORE, NONE, POOLS, MachineDeployment, Subject
from ci.cluster.processes import pause, say
from ci.cluster.record import PROGRAMS
from ci.cluster.settings import ROOT, ClusterError, pins

TARGET = ROOT / "tests" / "workflows" / "gitops" / "edits" / "recorded"
_DEPTHS = {"KubeadmConfigTemplate": 5, "KubeadmControlPlaneTemplate": 5}
"""The longest path to edit in templates whose deeper fields are those of KubeadmControlPlane."""
_OTHER_VERSION = {"v1beta1": "v1beta2", "v1beta2": "v1beta1"}


def record() -> Path:
    schemas.write()
    policies = gate_after(LABS)
    try:
        with ThreadPoolExecutor(2 * len(LABS)) as threads:
            for each in [threads.submit(part, one) for one in LABS for part in (control_plane, workers)]:
                each.result()
    finally:
        kube.kubectl("delete", "-f", "-", stdin=policies)
        for one in LABS:
            lab.delete(one.name, NAMESPACE)
        kube.kubectl("delete", "namespace", NAMESPACE)
    return TARGET


def gate_after(labs: tuple[Lab, ...]) -> str:
    """Create the labs, close the gate when they have all their machines, and return the gate's manifests."""
    for each in labs:  # one at a time, because an overloaded Talos provider creates surplus machines
        each.create()
        deadline = monotonic() + 300
        while ["nodeRef" in one.get("status", {}) for one in _machines(each)] != [True] * 6:
            if monotonic() > deadline:
                raise ClusterError(f"{each.name} does not have six Nodes; next: kubectl -n {NAMESPACE} get machines")
            pause(2)
    kube.apply(policies := gate())
    pause(10)  # the API server loads policies in the background
    return policies


def _machines(one: Lab) -> list[Object]:
    path = f"{client.collection(CORE, 'Machine', NAMESPACE)}?labelSelector=cluster.x-k8s.io/cluster-name={one.name}"
    found: list[Object] = client.request("GET", path)["items"]
    return found


def control_plane(one: Lab) -> None:
    item = next(each for each in one.objects if each["kind"].endswith("ControlPlane"))
    _record(one, POOLS[item["kind"]](item))


def workers(one: Lab) -> None:
    """Edit the MachineDeployment, and then the templates. A rollout after one of those would leave a MachineSet."""
    pool = MachineDeployment(next(each for each in one.objects if each["kind"] == "MachineDeployment"))
    if one.provider == "kubeadm":
        _record(one, pool)
    for item in one.objects:
        is_repeated = item["kind"] == "DevMachineTemplate" and one is not LABS[0]
        if item["kind"].endswith("Template") and item["metadata"]["name"] != OTHER and not is_repeated:
            _record(one, Subject(item))
    if pool.verdict(Edit("set", ("spec", "template", "metadata"), {"labels": {"reconcile": "again"}})) != NONE:
        raise ClusterError(f"{one.name}: an edit of a template started a rollout")


def _edits(one: Lab, subject: Subject) -> Iterator[Edit]:
    item = subject.manifest
    group, _, version = item["apiVersion"].partition("/")
    for edit in edits(one.baseline, schema_of(item["apiVersion"], item["kind"]), item["spec"]):
        if len(edit.field) <= _DEPTHS.get(item["kind"], len(edit.field)) and not _is_repeated(one, item, edit):
            yield edit
        if edit.operation == "empty" and edit.field[-1] in ("after", "rolloutAfter"):
            yield Edit("now", edit.field, _filled(edit.value, strftime("%Y-%m-%dT%H:%M:%SZ", gmtime())), edit.depth)
    yield Edit("stored", (), {"spec": subject.read(version)["spec"]})
    if other := _OTHER_VERSION.get(version):
        yield Edit("migrate", (), {"apiVersion": f"{group}/{other}", "spec": subject.read(other)["spec"]})


def _is_repeated(one: Lab, item: Object, edit: Edit) -> bool:
    """Return whether an edit of a kubeadm kind in v1beta1 is, after the conversion, one that v1beta2 covers.

    The conversion treats empty values and booleans differently, and the fields whose name or type has changed.
    """
    if not (item["kind"].startswith("Kubeadm") and item["apiVersion"].endswith("v1beta1")):
        return False
    old, new = (schema_of(item["apiVersion"].replace("v1beta1", each), item["kind"]) for each in _OTHER_VERSION)
    for key in edit.field[1:]:
        old, new = (each.get("items") or each.get("properties", {}).get(key, {}) for each in (old, new))
    is_alike = old.get("type") == new.get("type") != "boolean"
    return is_alike and (edit.operation != "empty" or one.baseline == "full")


def _filled(value: object, text: str) -> object:
    return {key: _filled(each, text) for key, each in value.items()} if isinstance(value, dict) else text


def _record(one: Lab, subject: Subject) -> None:
    """Write the manifests and one line per edit: verdict, operation, field, depth and value."""
    kind = subject.manifest["kind"]
    rows = [
        json.dumps([subject.verdict(edit), edit.operation, edit.field, edit.depth, edit.value], separators=(",", ":"))
        for edit in _edits(one, subject)
    ]
    head = {
        "by": "scripts/cluster record edits",
        "versions": {program: pins()[pin] for program, pin in PROGRAMS.items()},
        "at": strftime("%Y-%m-%dT%H:%M:%SZ", gmtime()),
        "objects": one.objects,
    }
    (TARGET / one.name).mkdir(parents=True, exist_ok=True)
    (TARGET / one.name / "lab.json").write_text(json.dumps(head) + "\n")
    (TARGET / one.name / f"{kind}.jsonl").write_text("\n".join(rows) + "\n")
    say(f"{one.name}: {len(rows)} edits of {kind}")
