"""Builds that kustomize refuses, each as one edit of a tree that it takes. What it takes and makes: test_real_kustomize."""

import re
from pathlib import Path

import pytest

from tests.verify.trees import KUSTOMIZED, SETTINGS, application, report, written

MACHINES = "apiVersion: cluster.x-k8s.io/v1beta2\nkind: MachineDeployment\nmetadata: {name: homelab-workers, namespace: default}\n"
CASES: dict[str, tuple[str, dict[str, str], str]] = {
    "twice": ("resources: [all.yaml, again.yaml]", {"again.yaml": MACHINES}, "is there already, from .*all.yaml:"),
    "twice-by-base": (
        "resources: [all.yaml, base]",
        {"base/kustomization.yaml": "resources: [x.yaml]", "base/x.yaml": MACHINES},
        "is there already",
    ),
    "kind": ("resources: [all.yaml, values.yaml]", {"values.yaml": "replicas: 3\n"}, "has no kind"),
    "name": ("resources: [all.yaml, x.yaml]", {"x.yaml": "apiVersion: v1\nkind: X\n"}, "has no metadata.name"),
    "scalar": ("resources: [all.yaml, x.yaml]", {"x.yaml": "text\n"}, "is not an object"),
    "separator": (
        "resources: [all.yaml, x.yaml]",
        {"x.yaml": "kind: X\nmetadata: {name: x}\n--- text\n"},
        "not alone on its line",
    ),
    "key": ("resources: [all.yaml]\npatch: []", {}, "patch is not a field of a kustomization"),
    "deep-key": ("resources: [all.yaml]\nimages: [{nam: x}]", {}, "images.nam is not a field"),
    "type": ("resources: all.yaml", {}, "resources is not a list"),
    "text": ("resources: [all.yaml]\nnamespace: 5", {}, "namespace is 5, expected text"),
    "texts": (
        "resources: [all.yaml]\ncommonLabels: {a: 1}",
        {},
        "commonLabels is a mapping, expected a mapping of text",
    ),
    "flag": ("resources: [all.yaml]\ngeneratorOptions: {immutable: 1}", {}, "immutable is 1, expected true or false"),
    "number": ("resources: [all.yaml]\nreplicas: [{name: x, count: '2'}]", {}, "count is '2', expected a whole number"),
    "mapping": ("resources: [all.yaml]\nmetadata: x", {}, "metadata is 'x', expected a mapping"),
    "its-kind": (
        "resources: [all.yaml]\nkind: Kustomisation",
        {},
        "kind is 'Kustomisation', expected Kustomization or Component",
    ),
    "its-version": (
        "resources: [all.yaml]\napiVersion: kustomize.config.k8s.io/v1",
        {},
        "expected kustomize.config.k8s.io/v1beta1",
    ),
    "empty": ("kind: Kustomization", {}, "is empty"),
    "two": ("resources: [all.yaml]", {"Kustomization": "resources: [all.yaml]"}, "must be the only one"),
    "component": (
        "resources: [all.yaml, c]",
        {"c/kustomization.yaml": "kind: Component\nresources: []"},
        "must be in `components`",
    ),
    "no-component": (
        "resources: [all.yaml]\ncomponents: [c]",
        {"c/kustomization.yaml": "namePrefix: x-"},
        "must be in `resources`",
    ),
    "circle": ("resources: [all.yaml, b]", {"b/kustomization.yaml": "resources: [../../lab]"}, "contains itself"),
    "above": ("resources: [all.yaml, ..]", {"../kustomization.yaml": "namePrefix: x-"}, "contains itself"),
    "outside": ("resources: [all.yaml, ../x.yaml]", {"../x.yaml": MACHINES}, "is not in or below"),
    "outside-patch": (
        "resources: [all.yaml]\npatches: [{path: ../x.yaml}]",
        {"../x.yaml": MACHINES},
        "is not in or below",
    ),
    "replicas": ("resources: [all.yaml]\nreplicas: [{name: homelab-cp, count: 1}]", {}, "fits none of Deployment"),
    "version": (
        "resources: [all.yaml]\npatches: [{path: p.yaml}]",
        {"p.yaml": MACHINES.replace("v1beta2", "v1beta1")},
        "there is no cluster.x-k8s.io/v1beta1",
    ),
    "namespace": (
        "resources: [all.yaml]\npatches: [{path: p.yaml}]",
        {"p.yaml": MACHINES.replace("default", "other")},
        "there is no",
    ),
    "both": (
        "resources: [all.yaml]\npatches: [{path: p.yaml, patch: x}]",
        {"p.yaml": MACHINES},
        "must have one of both",
    ),
    "neither": ("resources: [all.yaml]\npatches: [{target: {kind: X}}]", {}, "has neither"),
    "several": (
        "resources: [all.yaml]\npatches: [{path: p.yaml, target: {kind: X}}]",
        {"p.yaml": f"{MACHINES}---\n{MACHINES}"},
        "several merge patches",
    ),
    "nameless": (
        "resources: [all.yaml]\npatches: [{patch: '{kind: X}', target: {kind: X}}]",
        {},
        "no kind or no metadata.name",
    ),
    "test": (
        "resources: [all.yaml]\npatches: [{target: {kind: TalosControlPlane}, patch: '- {op: test, path: /spec/replicas, value: 5}'}]",
        {},
        "test of '/spec/replicas' fails",
    ),
    "type-of-patch": (
        "resources: [all.yaml]\npatches: [{path: p.yaml}]",
        {"p.yaml": f"{MACHINES}spec: [1]\n"},
        "has a list at line 4, the object has a mapping",
    ),
    "directive": (
        "resources: [all.yaml]\npatches: [{path: p.yaml}]",
        {"p.yaml": f"{MACHINES}spec: {{$patch: x}}\n"},
        r"\$patch is 'x'",
    ),
    "json-without-name": (
        "resources: [all.yaml]\npatchesJson6902: [{path: p.yaml, target: {kind: X}}]",
        {"p.yaml": "[]"},
        "target without a name",
    ),
    "json-without-target": (
        "resources: [all.yaml]\npatches: [{path: p.yaml}]",
        {"p.yaml": "[{op: remove, path: /spec}]"},
        "there is no target",
    ),
    "empty-patch": (
        "resources: [all.yaml]\npatchesStrategicMerge: [p.yaml]",
        {"p.yaml": "# nothing\n"},
        "patch p.yaml is empty",
    ),
    "generator-file": (
        "resources: [all.yaml]\nconfigMapGenerator: [{name: x, files: [gone]}]",
        {},
        "gone does not exist",
    ),
    "generator-name": ("resources: [all.yaml]\nconfigMapGenerator: [{literals: [a=b]}]", {}, "has no name"),
    "generator-literal": ("resources: [all.yaml]\nconfigMapGenerator: [{name: x, literals: [a]}]", {}, "has no `=`"),
    "generator-merge": (
        "resources: [all.yaml]\nconfigMapGenerator: [{name: x, behavior: merge}]",
        {},
        "behavior merge needs one",
    ),
    "generator-again": ("resources: [all.yaml]\nconfigMapGenerator: [{name: x}, {name: x}]", {}, "exists already"),
    "configuration": ("resources: [all.yaml]\nconfigurations: [gone.yaml]", {}, "gone.yaml does not exist"),
    "conflict": (
        "resources: [all.yaml, x.yaml]\nnamespace: default",
        {"x.yaml": MACHINES.replace("namespace: default", "namespace: other")},
        "two objects become",
    ),
    "bracket": (
        "resources: [all.yaml]\npatches: [{target: {kind: Cluster}, patch: '[{op: remove, path: /spec}]'}]",
        {},
        "begins with `\\[` and is not JSON",
    ),
    "bracket-in-file": (
        "resources: [all.yaml]\npatches: [{target: {kind: Cluster}, path: p.yaml}]",
        {"p.yaml": "[{op: remove, path: /spec}]"},
        "begins with `\\[` and is not JSON",
    ),
    "no-content": ("# nothing yet\n", {}, "is empty"),
    "yaml-directive": (
        "resources: [all.yaml, x.yaml]",
        {"x.yaml": f"%YAML 1.2\n---\n{MACHINES.replace('workers', 'x')}"},
        "directive of YAML",
    ),
    "entry": ("resources: [all.yaml, '']", {}, "an entry is empty"),
    "null": ("resources:\n- all.yaml\n-", {}, "an entry is empty"),
    "generator-key": (
        "resources: [all.yaml]\nconfigMapGenerator: [{name: x, literals: [f=1], files: [f]}]",
        {"f": ""},
        "has the key 'f' twice",
    ),
    "renamed": (
        "resources: [all.yaml, x.yaml]\npatches: [{path: p.yaml, target: {name: x}, options: {allowNameChange: true}}]",
        {"x.yaml": MACHINES.replace("homelab-workers", "x"), "p.yaml": MACHINES},
        "two objects become MachineDeployment default/homelab-workers",
    ),
    "absolute": ("resources: [all.yaml, /gone]", {}, "is neither a file nor"),
}


@pytest.mark.parametrize("case", CASES)
def test_what_kustomize_refuses_is_an_error(case: str, tmp_path: Path) -> None:
    text, more, said = CASES[case]
    files = KUSTOMIZED | {"lab/kustomization.yaml": text} | {f"lab/{path}": content for path, content in more.items()}
    found = [each for each in report(written(tmp_path, files)).findings if each.rule == "build"]
    assert [bool(re.search(said, each.text)) for each in found].count(True) >= 1, found
    assert {str(each.level) for each in found} == {"error"}


def test_keys_may_have_any_capitals_as_kustomize_takes_them(tmp_path: Path) -> None:
    files = KUSTOMIZED | {"lab/kustomization.yaml": "Resources: [all.yaml]\nNAMEPREFIX: x-\n"}
    names = {item for each in report(written(tmp_path, files)).findings for item in [each.object]}
    assert any("x-homelab" in name for name in names)


def test_no_namespace_is_none_to_move_to(tmp_path: Path) -> None:
    files = KUSTOMIZED | {"lab/kustomization.yaml": "resources: [all.yaml]\nnamespace: ''\n"}
    assert report(written(tmp_path, files)).findings == ()


@pytest.mark.parametrize(
    ("targets", "level"),
    [
        ("{select: {kind: ConfigMap}, fieldPaths: [data.a]}", ""),
        ("{select: {kind: MachineDeployment}, fieldPaths: [spec.replicas]}", "error"),
        ("{select: {kind: Mach.*}, reject: [{kind: MachineDeployment}, {kind: MachineH.*}], fieldPaths: [a]}", ""),
        ("{select: {name: homelab-cp}, fieldPaths: [a]}", "error"),
    ],
)
@pytest.mark.parametrize("file", [True, False])
def test_replacements_matter_where_they_write_into_a_machine(
    targets: str, level: str, file: bool, tmp_path: Path
) -> None:
    entry = f"source: {{kind: Cluster, fieldPath: metadata.name}}\ntargets: [{targets}]\n"
    listed = "{path: r.yaml}" if file else f"{{{entry.strip().replace(chr(10), ', ')}}}"
    files = {"lab/kustomization.yaml": f"resources: [all.yaml]\nreplacements: [{listed}]\n", "lab/r.yaml": entry}
    found = report(written(tmp_path, KUSTOMIZED | files)).findings
    assert [(each.rule, str(each.level)) for each in found] == ([("unread", level)] if level else [])


@pytest.mark.parametrize(
    ("place", "command"),
    [
        ("lab/kustomization.yaml", "kustomize build '{0}/lab'"),
        ("lab/patches/p.yaml", "kustomize build '{0}/lab'"),
        ("by.yaml", "${{EDITOR:-vi}} +10 '{0}/by.yaml'"),
    ],
)
def test_the_next_command_builds_the_kustomization_or_opens_what_is_not_of_it(
    place: str, command: str, tmp_path: Path
) -> None:
    """A folder of patches is no kustomization, and what an Application adds is in no build of the folder."""
    text = "resources: [all.yaml{0}]\npatches: [{{path: patches/p.yaml}}]\n"
    patch = MACHINES if place != "lab/patches/p.yaml" else MACHINES.replace("workers", "nobody")
    files = KUSTOMIZED | {"lab/patches/p.yaml": patch}
    files["lab/kustomization.yaml"] = text.format(", gone.yaml" if place == "lab/kustomization.yaml" else "")
    if place == "by.yaml":
        files[place] = application(more="    kustomize: {components: [gone]}\n")
    tree = written(tmp_path / "a b", files)
    (found,) = report(tree).findings
    assert (found.place.path, found.next) == (f"{tree}/{place}", command.format(tree))


@pytest.mark.parametrize(
    "patch",
    [
        "patches: [{path: p.yaml}]",
        "patchesStrategicMerge: [p.yaml]",
        "replicas: [{name: argocd-server, count: 2}]",
        "configMapGenerator: [{name: argocd-cm, behavior: merge, literals: [a=b]}]",
    ],
)
def test_a_patch_may_be_for_what_comes_from_elsewhere(patch: str, tmp_path: Path) -> None:
    """As people install Argo CD: its manifests from a release, and their own settings over them."""
    remote = "resources: [all.yaml, 'https://example.org/install.yaml']\n"
    files = {"lab/p.yaml": SETTINGS["argocd/cm.yaml"].replace(", namespace: argocd", "")}
    files["lab/kustomization.yaml"] = f"{remote}{patch}\n"
    assert {each.rule for each in report(written(tmp_path, KUSTOMIZED | files)).findings} == {"unread"}
    written(tmp_path, {"lab/kustomization.yaml": f"resources: [all.yaml]\n{patch}\n"})
    assert {each.rule for each in report(tmp_path).findings} == {"build"}
