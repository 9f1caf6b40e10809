"""Builds that kustomize rejects, each made by one edit to a valid tree.

Valid builds are compared with real kustomize elsewhere.
"""

import re
from pathlib import Path

import pytest

from tests.support.verify.trees import KUSTOMIZED, SETTINGS, application, report, written

MACHINES = "apiVersion: cluster.x-k8s.io/v1beta2\nkind: MachineDeployment\nmetadata: {name: homelab-workers, namespace: default}\n"
CASES: dict[str, tuple[str, dict[str, str], str]] = {
    "twice-by-base": ("resources: [all.yaml, base]", {"base/kustomization.yaml": "resources: [x.yaml]", "base/x.yaml": MACHINES}, "is there already"),
    "key": ("resources: [all.yaml]\npatch: []", {}, "patch is not a field of a kustomization"),
    "above": ("resources: [all.yaml, ..]", {"../kustomization.yaml": "namePrefix: x-"}, "contains itself"),
    "outside": ("resources: [all.yaml, ../x.yaml]", {"../x.yaml": MACHINES}, "is not in or below"),
    "outside-patch": ("resources: [all.yaml]\npatches: [{path: ../x.yaml}]", {"../x.yaml": MACHINES}, "is not in or below"),
    "namespace": ("resources: [all.yaml]\npatches: [{path: p.yaml}]", {"p.yaml": MACHINES.replace("default", "other")}, "there is no"),
    "directive": ("resources: [all.yaml]\npatches: [{path: p.yaml}]", {"p.yaml": f"{MACHINES}spec: {{$patch: x}}\n"}, r"\$patch is 'x'"),
    "generator-file": ("resources: [all.yaml]\nconfigMapGenerator: [{name: x, files: [gone]}]", {}, "gone does not exist"),
    "conflict": ("resources: [all.yaml, x.yaml]\nnamespace: default", {"x.yaml": MACHINES.replace("namespace: default", "namespace: other")}, "two objects become"),
    "bracket": ("resources: [all.yaml]\npatches: [{target: {kind: Cluster}, patch: '[{op: remove, path: /spec}]'}]", {}, "begins with `\\[` and is not JSON"),
    "no-content": ("# nothing yet\n", {}, "is empty"),
    "entry": ("resources: [all.yaml, '']", {}, "an entry is empty"),
    "generator-key": ("configMapGenerator: [{name: x, literals: [f=1], files: [f]}]", {"f": ""}, "key 'f' twice"),
    "renamed": ("resources: [all.yaml, x.yaml]\npatches: [{path: p.yaml, target: {name: x}, options: {allowNameChange: true}}]", {"x.yaml": MACHINES.replace("homelab-workers", "x"), "p.yaml": MACHINES}, "two objects become MachineDeployment default/homelab-workers"),
    "absolute": ("resources: [all.yaml, /gone]", {}, "is neither a file nor"),
}  # fmt: skip


@pytest.mark.parametrize("case", CASES)
def test_verify_reports_an_error_for_a_kustomization_that_kustomize_would_refuse_to_build(
    case: str, tmp_path: Path
) -> None:
    text, more, said = CASES[case]
    files = KUSTOMIZED | {"lab/kustomization.yaml": text} | {f"lab/{path}": content for path, content in more.items()}
    found = [each for each in report(written(tmp_path, files)).findings if each.rule == "build"]
    assert [bool(re.search(said, each.description)) for each in found].count(True) >= 1, found
    assert {str(each.severity) for each in found} == {"error"}


def test_empty_kustomization_namespace_changes_nothing(tmp_path: Path) -> None:
    files = KUSTOMIZED | {"lab/kustomization.yaml": "resources: [all.yaml]\nnamespace: ''\n"}
    assert report(written(tmp_path, files)).findings == ()


@pytest.mark.parametrize(
    ("targets", "level"),
    [
        ("{select: {kind: ConfigMap}, fieldPaths: [data.a]}", ""),
        ("{select: {kind: Mach.*}, reject: [{kind: MachineDeployment}, {kind: MachineH.*}], fieldPaths: [a]}", ""),
    ],
)
@pytest.mark.parametrize("file", [True, False])
def test_verify_ignores_kustomize_replacements_that_change_no_cluster_api_object(
    targets: str, level: str, file: bool, tmp_path: Path
) -> None:
    entry = f"source: {{kind: Cluster, fieldPath: metadata.name}}\ntargets: [{targets}]\n"
    listed = "{path: r.yaml}" if file else f"{{{entry.strip().replace(chr(10), ', ')}}}"
    files = {"lab/kustomization.yaml": f"resources: [all.yaml]\nreplacements: [{listed}]\n", "lab/r.yaml": entry}
    found = report(written(tmp_path, KUSTOMIZED | files)).findings
    assert [(each.rule, str(each.severity)) for each in found] == ([("unread", level)] if level else [])


@pytest.mark.parametrize(
    ("place", "command"),
    [
        ("lab/kustomization.yaml", "kustomize build '{0}/lab'"),
        ("lab/patches/p.yaml", "kustomize build '{0}/lab'"),
        ("by.yaml", "${{EDITOR:-vi}} +10 '{0}/by.yaml'"),
    ],
)
def test_build_error_suggests_a_command_to_rebuild_the_kustomization_or_to_edit_the_application(
    place: str, command: str, tmp_path: Path
) -> None:
    """The suggested command builds the kustomization's folder, not a subfolder of patches.

    For an error in an Application's overrides it opens an editor, because `kustomize build` would not include them.
    """
    text = "resources: [all.yaml{0}]\npatches: [{{path: patches/p.yaml}}]\n"
    patch = MACHINES if place != "lab/patches/p.yaml" else MACHINES.replace("workers", "nobody")
    files = KUSTOMIZED | {"lab/patches/p.yaml": patch}
    files["lab/kustomization.yaml"] = text.format(", gone.yaml" if place == "lab/kustomization.yaml" else "")
    if place == "by.yaml":
        files[place] = application(more="    kustomize: {components: [gone]}\n")
    tree = written(tmp_path / "a b", files)
    (found,) = report(tree).findings
    assert (found.place.path, found.next_command) == (f"{tree}/{place}", command.format(tree))


@pytest.mark.parametrize(
    "patch",
    [
        "patches: [{path: p.yaml}]",
        "patchesStrategicMerge: [p.yaml]",
        "replicas: [{name: argocd-server, count: 2}]",
        "configMapGenerator: [{name: argocd-cm, behavior: merge, literals: [a=b]}]",
    ],
)
@pytest.mark.thorough
def test_patch_for_missing_object_is_allowed_if_kustomization_has_remote_resources(patch: str, tmp_path: Path) -> None:
    """The patch target may be in the remote resources.

    Argo CD is commonly installed as remote manifests with local patches.
    """
    remote = "resources: [all.yaml, 'https://example.org/install.yaml']\n"
    files = {"lab/p.yaml": SETTINGS["argocd/cm.yaml"].replace(", namespace: argocd", "")}
    files["lab/kustomization.yaml"] = f"{remote}{patch}\n"
    assert {each.rule for each in report(written(tmp_path, KUSTOMIZED | files)).findings} == {"unread"}
    written(tmp_path, {"lab/kustomization.yaml": f"resources: [all.yaml]\n{patch}\n"})
    assert {each.rule for each in report(tmp_path).findings} == {"build"}
